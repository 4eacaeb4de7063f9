//! Writes log lines to standard error on the thread of `tracing-appender`. If standard error is a
//! pipe that nobody reads, only that thread blocks, and the server continues.
//!
//! The library limits its queue in lines, which can have any length, so the bytes are counted here.

use std::{
    io::{self, Write},
    mem,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    thread,
    time::{Duration, Instant},
};

use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder};

/// Maximum size of the queue in bytes. Lines beyond it are dropped and counted.
const MOST: usize = 4 * 1024 * 1024;
/// Size that a shorter line counts as, so that the library's limit is never reached first.
const LEAST: usize = 256;
/// Time limit for writing the last lines.
const LAST: Duration = Duration::from_secs(1);

static LINES: LazyLock<Lines> = LazyLock::new(|| {
    Lines::new(io::stderr(), |lost| {
        tracing::warn!(lost, "log lines were dropped: standard error was not read in time")
    })
});

/// Writer that never blocks. Each write is one line.
#[derive(Clone)]
pub(crate) struct Lines {
    queue: NonBlocking,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    /// Size of the lines that are waiting or being written.
    bytes: AtomicUsize,
    lost: AtomicUsize,
}

/// The end of the queue.
struct Output<W, R> {
    inner: W,
    report_lost: R,
    counts: Arc<Counts>,
}

impl Lines {
    fn new(
        inner: impl Write + Send + 'static,
        report_lost: impl Fn(usize) + Send + 'static,
    ) -> Self {
        let counts = Arc::<Counts>::default();
        let builder =
            NonBlockingBuilder::default().thread_name("log").buffered_lines_limit(MOST / LEAST);
        let (queue, guard) =
            builder.finish(Output { inner, report_lost, counts: Arc::clone(&counts) });
        // Dropping the guard would end the thread, and print to standard output, which may be the
        // same full pipe.
        mem::forget(guard);
        Self { queue, counts }
    }

    fn wait_until_written(&self, limit: Duration) {
        let began = Instant::now();
        while self.counts.bytes.load(SeqCst) > 0 && began.elapsed() < limit {
            thread::sleep(Duration::from_millis(1));
        }
    }
}

impl Write for Lines {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let with_line = |bytes| Some(bytes + line.len().max(LEAST)).filter(|bytes| *bytes <= MOST);
        if self.counts.bytes.fetch_update(SeqCst, SeqCst, with_line).is_ok() {
            return self.queue.write(line);
        }
        self.counts.lost.fetch_add(1, SeqCst);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<W: Write, R: Fn(usize)> Write for Output<W, R> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // An error cannot be logged: this is the log.
        self.inner.write_all(line).ok();
        let size = line.len().max(LEAST);
        // The report is a line too, and needs room in the queue.
        if self.counts.bytes.fetch_sub(size, SeqCst) - size <= MOST / 2
            && let lost @ 1.. = self.counts.lost.swap(0, SeqCst)
        {
            (self.report_lost)(lost);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns a writer of this process's log. The first call starts the thread, and panics if that
/// fails.
pub(crate) fn writer() -> Lines {
    LINES.clone()
}

/// Queues a line that is not a log event, so that it appears in order with them.
pub(crate) fn print(line: &str) {
    writer().write_all(line.as_bytes()).ok();
}

/// Waits until all queued lines are written, but at most [`LAST`].
pub(crate) fn flush() {
    LINES.wait_until_written(LAST);
}

#[cfg(test)]
mod tests {
    use std::{io::Read, sync::mpsc};

    use super::*;

    /// A writer that blocks until the sender is dropped.
    struct Blocked<W>(mpsc::Receiver<()>, W);

    impl<W: Write> Write for Blocked<W> {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            self.0.recv().ok();
            self.1.write(line)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_that_nobody_reads_have_a_bound_and_are_counted() {
        const LIMIT: Duration = Duration::from_secs(120);
        for (length, kept) in [(MOST / 4, 4), (1, MOST / LEAST)] {
            let (unblock, blocked) = mpsc::channel();
            let (report, reported) = mpsc::channel();
            let (mut reader, pipe) = io::pipe().unwrap();
            let mut lines =
                Lines::new(Blocked(blocked, pipe), move |lost| report.send(lost).unwrap());
            (0..kept + 6).for_each(|_| lines.write_all(&vec![b'x'; length]).unwrap());
            lines.wait_until_written(Duration::from_millis(1));
            assert_eq!(lines.counts.bytes.load(SeqCst), MOST);

            drop(unblock);
            let read = thread::spawn(move || reader.read_exact(&mut vec![0; length * kept]));
            assert_eq!(reported.recv_timeout(LIMIT), Ok(6));
            lines.wait_until_written(LIMIT);
            assert_eq!(lines.counts.bytes.load(SeqCst), 0);
            read.join().unwrap().unwrap();
        }
    }
}
