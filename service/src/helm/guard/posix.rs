//! The guard on systems without `prlimit` and `PR_SET_PDEATHSIG`, such as macOS.
//!
//! A shell sets the limits and then becomes helm. It leaves a subshell behind that reads a pipe
//! from the service. The pipe closes when the call is over or the service is gone, and the
//! subshell then ends its own process group, which is helm's.

use std::{
    io,
    path::Path,
    process::{ExitCode, Stdio},
};

use tokio::process::{Child, ChildStdin, Command};

use super::ProcessLimits;

/// Takes the memory in KiB, the size of files in blocks, the name of a signal, and the command.
/// macOS may refuse or ignore the limit on memory.
const SCRIPT: &str = r#"
ulimit -d "$1" 2>/dev/null
ulimit -f "$2" 2>/dev/null
signal=$3
shift 3
exec 3<&0 </dev/null
(read -r _ <&3; kill -s "$signal" 0) >/dev/null 2>&1 &
exec "$@" 3<&-
"#;
/// Size of a block for `ulimit -f`. Some shells count in twice as much, and then allow larger
/// files.
const BLOCK: u64 = 512;

/// The service's program is not started again here.
#[cfg_attr(
    target_os = "linux",
    expect(dead_code, reason = "Linux compiles this module only to test it")
)]
pub(super) fn become_helm() -> Option<ExitCode> {
    None
}

/// Returns the command that starts helm, with the arguments that come before helm's own.
pub(in crate::helm) fn command(
    program: &Path,
    ProcessLimits { memory, file, ending }: ProcessLimits,
) -> Command {
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", SCRIPT, "helm"])
        .args([memory / 1024, file / BLOCK].map(|limit| limit.to_string()))
        .arg(ending.signal_name())
        .arg(program);
    command.stdin(Stdio::piped()).process_group(0);
    command
}

/// Returns the service's end of the pipe, which waiting for the child would close otherwise.
pub(in crate::helm) fn started(
    child: &mut Child,
    _: ProcessLimits,
) -> io::Result<Option<ChildStdin>> {
    Ok(child.stdin.take())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, BufReader};

    use super::{super::Ending, *};

    const LIMITS: ProcessLimits =
        ProcessLimits { memory: 256 << 20, file: 1 << 20, ending: Ending::Asked };

    /// Starts a shell script in place of helm.
    fn start(script: &str, argument: &str) -> (Child, Option<ChildStdin>) {
        let mut command = command(Path::new("/bin/sh"), LIMITS);
        let mut child = command
            .args(["-c", script, argument])
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let pipe = started(&mut child, LIMITS).unwrap();
        (child, pipe)
    }

    #[tokio::test]
    async fn program_has_the_process_id_its_arguments_its_limits_and_no_input() {
        let (child, _pipe) =
            start(r#"cat; echo $$ "$0" $(ulimit -d) $(ulimit -f); exit 3"#, "two  $(words)");
        let wanted = format!("{} two  $(words) 262144 2048\n", child.id().unwrap());
        let output = child.wait_with_output().await.unwrap();
        assert_eq!(
            (String::from_utf8(output.stdout).unwrap(), output.status.code()),
            (wanted, Some(3))
        );
    }

    #[tokio::test]
    async fn program_is_asked_to_end_when_the_executor_is_gone() {
        let (mut child, pipe) = start(
            "trap 'exit 7' TERM; echo ready; for _ in $(seq 120); do sleep 1; done 2>/dev/null",
            "",
        );
        let mut output = BufReader::new(child.stdout.take().unwrap()).lines();
        assert_eq!(output.next_line().await.unwrap().as_deref(), Some("ready"));
        // As the kernel does when a process ends.
        drop(pipe);
        assert_eq!(child.wait().await.unwrap().code(), Some(7));
    }
}
