//! The flag that permits a run to delete data.

/// Stands for the flag without a value.
const ALL_VOLUMES: &str = "*";

#[derive(Debug, Default, clap::Args)]
pub(super) struct DataFlag {
    /// Delete volumes that hold data, which stay otherwise; --delete-data=KIND/NAME permits only
    /// that loss, as in pvc/cache or crd/widgets.example.com
    #[arg(
        long,
        value_name = "KIND/NAME",
        num_args = 0..=1,
        require_equals = true,
        value_delimiter = ',',
        default_missing_value = ALL_VOLUMES,
    )]
    delete_data: Vec<String>,
}

impl DataFlag {
    /// Returns the value of `RunOptions.delete_data`.
    pub(super) fn covers_all_volumes(&self) -> bool {
        self.delete_data.iter().any(|value| value == ALL_VOLUMES)
    }

    /// Returns the value of `RunOptions.delete_data_of`.
    pub(super) fn named(&self) -> Vec<String> {
        self.delete_data.iter().filter(|value| *value != ALL_VOLUMES).cloned().collect()
    }
}
