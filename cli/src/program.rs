//! Runs the programs that render input.

use std::{io, process::Stdio};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    process::Command,
};

use crate::input::MAX_BYTES;

pub(crate) enum Failure {
    Missing,
    /// What it has printed on standard error, or why it could not run.
    Said(String),
}

/// Returns the standard output of a program. Dropping the future kills it.
pub(crate) async fn output(command: &mut Command) -> Result<Vec<u8>, Failure> {
    let piped = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let ran = async {
        let mut child = piped.kill_on_drop(true).spawn()?;
        let (out, said) = tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()))?;
        Ok::<_, io::Error>((child.wait().await?, out, said))
    };
    match ran.await {
        Ok((status, out, _)) if status.success() => Ok(out),
        Ok((status, _, said)) if said.trim_ascii().is_empty() => Err(Failure::Said(status.to_string())),
        Ok((.., said)) => Err(Failure::Said(String::from_utf8_lossy(&said).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(Failure::Missing),
        Err(error) => Err(Failure::Said(error.to_string())),
    }
}

async fn read(pipe: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes).await?;
    }
    if bytes.len() > MAX_BYTES { Err(io::Error::other("its output exceeds 256 MiB")) } else { Ok(bytes) }
}
