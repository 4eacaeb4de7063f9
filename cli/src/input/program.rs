//! Runs the programs that render or decrypt input.

use std::{
    io::{self, PipeReader},
    os::fd::AsRawFd as _,
    process::Stdio,
};

use bytes::Bytes;
use futures::future::join_all;
use rustix::io::{FdFlags, fcntl_setfd};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::unix::pipe::Sender,
    process::Command,
};

use crate::limits::MAX_BYTES;

pub(crate) enum ProgramFailure {
    Missing,
    /// What it has printed on standard error, or why it could not run.
    Said(String),
}

/// What one call of a program reads. Every user of a machine sees the arguments of a process, and a
/// temporary file outlives a process that is killed, so secret values go through pipes.
#[derive(Default)]
pub(crate) struct Pipes {
    pub(crate) stdin: Option<Bytes>,
    files: Vec<Pipe>,
}

struct Pipe {
    reader: PipeReader,
    writer: Sender,
    content: Bytes,
    /// What a message shows in place of its path.
    shown: String,
}

impl Pipes {
    /// Returns a path at which the program can read `content` once.
    pub(crate) fn file(&mut self, content: Bytes, shown: &str) -> io::Result<String> {
        let (reader, writer) = io::pipe()?;
        let pipe = Pipe {
            reader,
            writer: Sender::from_owned_fd(writer.into())?,
            content,
            shown: shown.to_owned(),
        };
        let path = pipe.path();
        self.files.push(pipe);
        Ok(path)
    }
}

impl Pipe {
    fn path(&self) -> String {
        format!("/dev/fd/{}", self.reader.as_raw_fd())
    }
}

/// Returns the standard output of a program. Dropping the future kills it.
pub(crate) async fn output(command: &mut Command, pipes: Pipes) -> Result<Vec<u8>, ProgramFailure> {
    output_and_code(command, pipes).await.0
}

/// Also returns its exit code, if it has run and was not killed.
pub(crate) async fn output_and_code(
    command: &mut Command,
    Pipes { stdin, files }: Pipes,
) -> (Result<Vec<u8>, ProgramFailure>, Option<i32>) {
    let mut names: Vec<_> = files.iter().map(|pipe| (pipe.path(), pipe.shown.clone())).collect();
    // `/dev/fd/3` is also the beginning of `/dev/fd/31`.
    names.sort_by_key(|(path, _)| std::cmp::Reverse(path.len()));
    let input = if stdin.is_some() { Stdio::piped() } else { Stdio::null() };
    let piped = command.stdin(input).stdout(Stdio::piped()).stderr(Stdio::piped());
    let ran = async {
        for pipe in &files {
            fcntl_setfd(&pipe.reader, FdFlags::empty())?;
        }
        let mut child = piped.kill_on_drop(true).spawn()?;
        // This closes the readers here, so that no later program inherits them.
        let writes: Vec<_> =
            files.into_iter().map(|pipe| write(Some(pipe.writer), pipe.content)).collect();
        let to_stdin = write(child.stdin.take(), stdin.unwrap_or_default());
        let writing = async {
            tokio::join!(join_all(writes), to_stdin);
            std::future::pending().await
        };
        let (out, said) = tokio::select! {
            read = async {
                tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()))
            } => {
                read?
            }
            never = writing => never,
        };
        Ok::<_, io::Error>((child.wait().await?, out, said))
    };
    let ran = ran.await;
    let code = ran.as_ref().ok().and_then(|(status, ..)| status.code());
    let output = match ran {
        Ok((status, out, _)) if status.success() => Ok(out),
        Ok((status, _, said)) if said.trim_ascii().is_empty() => {
            Err(ProgramFailure::Said(status.to_string()))
        }
        Ok((.., said)) => {
            let said = String::from_utf8_lossy(&said).into_owned();
            Err(ProgramFailure::Said(
                names.iter().fold(said, |text, (path, shown)| text.replace(path, shown)),
            ))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(ProgramFailure::Missing),
        Err(error) => Err(ProgramFailure::Said(error.to_string())),
    };
    (output, code)
}

/// A program may end before it has read everything. Its exit code says whether that is an error.
async fn write(pipe: Option<impl AsyncWrite + Unpin>, content: Bytes) {
    if let Some(mut pipe) = pipe {
        pipe.write_all(&content).await.ok();
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes).await?;
    }
    if bytes.len() > MAX_BYTES {
        Err(io::Error::other("its output exceeds 256 MiB"))
    } else {
        Ok(bytes)
    }
}
