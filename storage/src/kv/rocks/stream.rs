//! Point-in-time stream of a column, read concurrently with writes.
//!
//! RocksDB's iterator borrows its database, so a thread owns both and hands pages over.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use rocksdb::{IteratorMode, ReadOptions};

use super::{Rocks, rejected};
use crate::error::Error;
use crate::kv::{Column, Pair};

/// Pairs that are handed over at once. With one page at each end and one between them, a few megabytes are held.
const PAGE_PAIRS: usize = 128;

type Page = Vec<Result<Pair, Error>>;

pub(super) struct Stream {
    page: std::vec::IntoIter<Result<Pair, Error>>,
    /// Taken when it is dropped, so that the reader ends.
    pages: Option<Receiver<Page>>,
    reader: Option<JoinHandle<()>>,
}

impl Stream {
    /// Returns once the point in time is fixed.
    pub(super) fn open(rocks: Rocks, column: Column) -> Result<Stream, Error> {
        let (sender, pages) = sync_channel(1);
        let reader = std::thread::Builder::new()
            .name("storage-stream".to_owned())
            .spawn(move || read(&rocks, column, &sender))
            .map_err(|error| Error::Database { doing: "start a thread that reads", source: Box::new(error) })?;
        let page = pages.recv().expect("the reader does not panic").into_iter();
        Ok(Stream { page, pages: Some(pages), reader: Some(reader) })
    }

    /// Waits until the reader has let go of the database.
    fn end(&mut self) {
        drop(self.pages.take());
        if let Some(reader) = self.reader.take() {
            reader.join().expect("the reader does not panic");
        }
    }
}

impl Iterator for Stream {
    type Item = Result<Pair, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(pair) = self.page.next() {
                return Some(pair);
            }
            let Ok(page) = self.pages.as_ref()?.recv() else {
                // A reader that broke off must not pass for the end of the column.
                self.end();
                return None;
            };
            self.page = page.into_iter();
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.end();
    }
}

/// Sends at least one page, and continues until the column ends or the receiver is dropped.
fn read(rocks: &Rocks, column: Column, pages: &SyncSender<Page>) {
    let mut options = ReadOptions::default();
    options.fill_cache(false);
    let pairs = rocks.inner.db.iterator_cf_opt(rocks.family(column), options, IteratorMode::Start);
    let mut pairs = pairs.map(|pair| match pair {
        Ok((key, value)) => Ok((key.into_vec(), value.into_vec())),
        Err(error) => Err(rejected("read a column", error)),
    });
    loop {
        let page: Page = pairs.by_ref().take(PAGE_PAIRS).collect();
        let is_last = page.len() < PAGE_PAIRS;
        if pages.send(page).is_err() || is_last {
            return;
        }
    }
}
