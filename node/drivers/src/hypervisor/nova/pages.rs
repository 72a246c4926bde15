//! Paged lists.

use super::Nova;
use super::messages::Page;
use super::session::Error;

/// Requested page size. Nova may be configured with a lower limit.
pub(super) const PAGE: usize = 1000;

/// Most pages of one list, in case pagination loops.
pub(super) const PAGES_MAX: usize = 100;

/// A position in a list.
pub(super) struct Pages<'a> {
    nova: &'a Nova,
    path: &'a str,
    /// A microversion other than the usual one.
    pub(super) version: Option<&'static str>,
    /// The end of the next request's query; `None` after the last page.
    marker: Option<String>,
    read: usize,
}

impl Pages<'_> {
    pub(super) async fn next<T: Page>(&mut self) -> Result<Option<Vec<T::Row>>, Error> {
        let Some(marker) = &self.marker else { return Ok(None) };
        if self.read >= PAGES_MAX {
            return Err(Error::Endless);
        }
        self.read += 1;
        let page = self.nova.session.get_in::<T>(self.version, &format!("{}&limit={PAGE}{marker}", self.path)).await?;
        let is_last = !page.has_next();
        let rows = page.rows();
        if is_last {
            self.marker = None;
        } else if let Some(last) = rows.last() {
            self.marker = Some(format!("&marker={}", T::marker(last)));
        }
        Ok(Some(rows))
    }
}

impl Nova {
    /// Begins a list. Its path has a query.
    pub(super) fn pages<'a>(&'a self, path: &'a str) -> Pages<'a> {
        Pages { nova: self, path, version: None, marker: Some(String::new()), read: 0 }
    }

    pub(super) async fn list<T: Page>(&self, path: &str) -> Result<Vec<T::Row>, Error> {
        let (mut pages, mut rows) = (self.pages(path), Vec::new());
        while let Some(page) = pages.next::<T>().await? {
            rows.extend(page);
        }
        Ok(rows)
    }
}
