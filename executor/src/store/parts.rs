//! The encrypted parts of a run: single values, and the lists of its events and checkpoints.

use bytes::Bytes;
use itertools::Itertools as _;
use prost::Message;

use super::{
    Error, Result, RunClaim, Store,
    database::{
        DatabaseSession, SqlParameters,
        Value::{Blob, Int, Text},
    },
    integer,
    keys::{Undecryptable, ValueLocation},
};

pub(super) const HEADER: &str = "header";
pub(super) const HEAD: &str = "head";
pub(super) const SECRETS: &str = "secrets";
pub(super) const SUMMARY: &str = "summary";
pub(super) const EVENTS: &str = "events";
pub(super) const CHECKPOINTS: &str = "checkpoints";

/// Size from which no further item is added to a row, in bytes.
const ROW_BYTES: usize = 256 * 1024;
/// Maximum number of rows in one read, and the size in bytes from which no further row is added to
/// it.
const READ_ROWS: i64 = 1024;
const READ_BYTES: i64 = 768 * 1024;

/// A run, by its row and by its id.
#[derive(Clone, Copy)]
pub(super) struct RunRowRef<'a> {
    pub(super) number: i64,
    pub(super) id: &'a str,
}

/// A row of a list.
#[derive(Message)]
struct ItemsRow {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    items: Vec<Bytes>,
}

impl RunClaim {
    pub(super) fn run(&self) -> RunRowRef<'_> {
        RunRowRef { number: self.number, id: &self.run_id }
    }
}

/// A row that is to be stored.
pub(super) struct PartRow {
    kind: &'static str,
    position: i64,
    value: Bytes,
}

impl PartRow {
    pub(super) fn single(kind: &'static str, value: impl Into<Bytes>) -> Self {
        Self { kind, position: 0, value: value.into() }
    }

    /// Returns the rows that add `items` to a list that has `length` items.
    pub(super) fn list(
        kind: &'static str,
        mut length: i64,
        items: Vec<Bytes>,
    ) -> impl Iterator<Item = Self> + Send {
        let mut items = items.into_iter();
        std::iter::from_fn(move || {
            let mut row = ItemsRow::default();
            let mut bytes = 0;
            while bytes < ROW_BYTES
                && let Some(item) = items.next()
            {
                bytes += item.len();
                length += 1;
                row.items.push(item);
            }
            (!row.items.is_empty()).then(|| Self {
                kind,
                position: length,
                value: row.encode_to_vec().into(),
            })
        })
    }
}

impl Store {
    /// Stores rows, small ones in one statement.
    pub(super) async fn put(
        &self,
        session: &mut DatabaseSession<'_>,
        run: RunRowRef<'_>,
        mut parts: impl Iterator<Item = PartRow> + Send,
    ) -> Result<()> {
        loop {
            let mut some = Vec::new();
            let mut bytes = 0;
            while bytes < ROW_BYTES
                && let Some(PartRow { kind, position, value }) = parts.next()
            {
                bytes += value.len();
                some.push((
                    kind,
                    position,
                    self.keys.encrypt(ValueLocation { of: run.id, kind, position }, &value),
                ));
            }
            if some.is_empty() {
                return Ok(());
            }
            let mut values = SqlParameters::default();
            let rows = some
                .iter()
                .map(|(kind, position, encrypted)| {
                    values.list([Int(run.number), Text(kind), Int(*position), Blob(encrypted)])
                })
                .join(", ");
            let sql =
                format!("INSERT INTO run_parts (run, kind, position, encrypted) VALUES {rows}");
            session.execute(&sql, &values.0).await?;
        }
    }

    /// Reads a single value, if the run has it.
    pub(super) async fn part(
        &self,
        session: &mut DatabaseSession<'_>,
        run: RunRowRef<'_>,
        kind: &str,
    ) -> Result<Option<Bytes>> {
        let sql = "SELECT encrypted FROM run_parts WHERE run = $1 AND kind = $2";
        let row = session.scalar::<Vec<u8>>(sql, &[Int(run.number), Text(kind)]).await?;
        row.map(|value| self.decrypt(run, ValueLocation { of: run.id, kind, position: 0 }, value))
            .transpose()
    }

    /// Reads at least one of the items after position `after`, of which there must be one.
    pub(super) async fn some_items(
        &self,
        session: &mut DatabaseSession<'_>,
        run: RunRowRef<'_>,
        kind: &str,
        after: i64,
    ) -> Result<Vec<Bytes>> {
        let sql = "SELECT position, CAST(length(encrypted) AS BIGINT) FROM run_parts WHERE run = \
                   $1 AND kind = $2 AND position > $3 ORDER BY position LIMIT $4";
        let sizes = session
            .rows::<(i64, i64)>(sql, &[Int(run.number), Text(kind), Int(after), Int(READ_ROWS)])
            .await?;
        let mut last = after;
        let mut bytes = 0;
        for (position, size) in sizes {
            if bytes < READ_BYTES {
                last = position;
                bytes += size;
            }
        }
        let sql = "SELECT position, encrypted FROM run_parts WHERE run = $1 AND kind = $2 AND \
                   position > $3 AND position <= $4 ORDER BY position";
        let rows = session
            .rows::<(i64, Vec<u8>)>(sql, &[Int(run.number), Text(kind), Int(after), Int(last)])
            .await?;
        let mut items = Vec::new();
        for (position, value) in rows {
            let row: ItemsRow = self.decode(
                run,
                kind,
                self.decrypt(run, ValueLocation { of: run.id, kind, position }, value)?,
            )?;
            // The first row can begin before `after`. One that has too few items follows a gap.
            let wanted = usize::try_from(position - after - integer(items.len())).ok();
            let skipped = wanted.and_then(|wanted| row.items.len().checked_sub(wanted));
            items.extend(row.items.into_iter().skip(skipped.ok_or_else(|| self.lost(run, kind))?));
        }
        if items.is_empty() { Err(self.lost(run, kind)) } else { Ok(items) }
    }

    /// Reads a list that has `length` items.
    pub(super) async fn all_items(
        &self,
        session: &mut DatabaseSession<'_>,
        run: RunRowRef<'_>,
        kind: &str,
        length: i64,
    ) -> Result<Vec<Bytes>> {
        self.items_while(session, run, (kind, length), |_| true).await
    }

    /// Does the same, but stops at the first batch whose size in bytes `fits` refuses.
    pub(super) async fn items_while(
        &self,
        session: &mut DatabaseSession<'_>,
        run: RunRowRef<'_>,
        (kind, length): (&str, i64),
        mut fits: impl FnMut(usize) -> bool,
    ) -> Result<Vec<Bytes>> {
        let mut items = Vec::new();
        while integer(items.len()) < length {
            let more = self.some_items(session, run, kind, integer(items.len())).await?;
            if !fits(more.iter().map(Bytes::len).sum()) {
                break;
            }
            items.extend(more);
        }
        Ok(items)
    }

    pub(super) fn decrypt(
        &self,
        run: RunRowRef<'_>,
        place: ValueLocation<'_>,
        value: Vec<u8>,
    ) -> Result<Bytes> {
        self.keys.decrypt(place, value).map_err(|why| match why {
            Undecryptable::Damaged => self.lost(run, place.kind),
            Undecryptable::UnknownKey => self.lacks_key("run", run.id),
        })
    }

    pub(super) fn lacks_key(&self, what: &str, id: &str) -> Error {
        Error::Unreadable(format!(
            "{what} {id} in the store {} is encrypted with a key that is not in the key file {}; \
             add that key as a further line, and restart",
            self.database.location,
            self.keys.file.display()
        ))
    }

    pub(super) fn decode<M: Message + Default>(
        &self,
        run: RunRowRef<'_>,
        kind: &str,
        value: Bytes,
    ) -> Result<M> {
        M::decode(value).map_err(|_| self.lost(run, kind))
    }

    /// Returns the error for a part that is missing or has been changed.
    pub(super) fn lost(&self, run: RunRowRef<'_>, kind: &str) -> Error {
        self.database.damaged(format_args!("the {kind} of run {} cannot be read", run.id))
    }
}
