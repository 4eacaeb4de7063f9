//! Container images that are made of programs of this machine, without a registry or a builder.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Seek as _},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Context as _;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tar::{Builder, EntryType, Header};

/// An image with one layer.
#[derive(Debug)]
pub struct Image {
    name: String,
    /// The `config` of the OCI image format.
    config: Value,
    /// By their paths in the image, without the leading slash.
    files: BTreeMap<PathBuf, Content>,
}

#[derive(Debug)]
enum Content {
    CopyOf(PathBuf),
    LinkTo(&'static str),
}

impl Image {
    /// Returns an image that has only a program and its libraries, and runs it as `user`.
    pub fn of_program(name: &str, program: &Path, user: &str) -> anyhow::Result<Self> {
        let entrypoint = Path::new("/usr/local/bin")
            .join(program.file_name().context("the program has no name")?);
        let config =
            json!({"User": user, "Entrypoint": [entrypoint], "Env": ["PATH=/usr/local/bin"]});
        let mut image = Self { name: name.to_owned(), config, files: BTreeMap::new() };
        image.add_program(program, &entrypoint)?;
        Ok(image)
    }

    /// Returns an image of busybox with one more program in `/bin`, and without that program's
    /// libraries.
    pub fn busybox_with(name: &str, program: &Path) -> anyhow::Result<Self> {
        let mut image = Self::busybox(name)?;
        let path = Path::new("bin").join(program.file_name().context("the program has no name")?);
        image.files.insert(path, Content::CopyOf(program.to_owned()));
        Ok(image)
    }

    pub(super) fn busybox(name: &str) -> anyhow::Result<Self> {
        let config = json!({"Env": ["PATH=/bin"], "Cmd": ["sh"]});
        let mut image = Self { name: name.to_owned(), config, files: BTreeMap::new() };
        let applets =
            String::from_utf8(Command::new("/bin/busybox").arg("--list").output()?.stdout)?;
        image.files.extend(
            applets
                .lines()
                .map(|applet| (Path::new("bin").join(applet), Content::LinkTo("busybox"))),
        );
        image.add_program(Path::new("/bin/busybox"), Path::new("/bin/busybox"))?;
        Ok(image)
    }

    /// Returns the image whose process holds the namespaces of each pod.
    pub(super) fn pause() -> anyhow::Result<Self> {
        let idle = "trap exit TERM INT; while :; do /bin/sleep 86400 & wait; done";
        let config = json!({"User": "65535:65535", "Entrypoint": ["/bin/sh", "-c", idle]});
        Ok(Self { config, ..Self::busybox("localhost:5000/pause:1")? })
    }

    fn add_program(&mut self, program: &Path, at: &Path) -> anyhow::Result<()> {
        self.files.insert(at.strip_prefix("/")?.to_owned(), Content::CopyOf(program.to_owned()));
        // For a static program, ldd fails and prints no library.
        let libraries = String::from_utf8(Command::new("ldd").arg(program).output()?.stdout)?;
        for library in libraries.split_whitespace().filter_map(|word| word.strip_prefix('/')) {
            self.files.insert(library.into(), Content::CopyOf(Path::new("/").join(library)));
        }
        Ok(())
    }

    /// Returns a temporary file with the image, as `docker save` writes it.
    pub(super) fn archive(&self) -> anyhow::Result<File> {
        let layer = self.layer()?;
        let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
        let rootfs = json!({
            "type": "layers",
            "diff_ids": [format!("sha256:{}", hex::encode(Sha256::digest(&layer)))],
        });
        let config = json!({
            "architecture": architecture,
            "os": "linux",
            "config": self.config,
            "rootfs": rootfs,
        });
        let manifest =
            json!([{"Config": "config.json", "RepoTags": [self.name], "Layers": ["layer.tar"]}]);
        let mut archive = Builder::new(tempfile::tempfile()?);
        append(&mut archive, Path::new("manifest.json"), manifest.to_string().as_bytes())?;
        append(&mut archive, Path::new("config.json"), config.to_string().as_bytes())?;
        append(&mut archive, Path::new("layer.tar"), &layer)?;
        let mut file = archive.into_inner()?;
        file.rewind()?;
        Ok(file)
    }

    fn layer(&self) -> io::Result<Vec<u8>> {
        let mut layer = Builder::new(Vec::new());
        layer.append_data(&mut header(EntryType::Directory, 0o1777, 0), "tmp", io::empty())?;
        for (path, content) in &self.files {
            match content {
                Content::CopyOf(source) => append(&mut layer, path, &fs::read(source)?)?,
                Content::LinkTo(target) => {
                    layer.append_link(&mut header(EntryType::Symlink, 0o777, 0), path, target)?
                }
            }
        }
        layer.into_inner()
    }
}

fn append(archive: &mut Builder<impl io::Write>, path: &Path, content: &[u8]) -> io::Result<()> {
    archive.append_data(&mut header(EntryType::Regular, 0o755, content.len()), path, content)
}

fn header(kind: EntryType, mode: u32, size: usize) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_size(size as u64);
    header.set_uid(0);
    header.set_gid(0);
    header
}
