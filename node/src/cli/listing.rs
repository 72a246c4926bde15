//! `--watch` and `--columns`: output options of the commands that show or list something.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use quorumfence_node_client::client::Client;
use quorumfence_node_client::output::columns::{list, usual};
use quorumfence_node_client::output::progress::Pause;
use quorumfence_node_client::output::{Format, Printed};
use quorumfence_node_client::view::fetch::Fetch;
use quorumfence_node_client::{Exit, Failure, duration, output};
use tokio::time::sleep;

use super::Globals;

#[doc(hidden)]
pub use quorumfence_node_client::output::columns::{Column, Listed, listing};

#[doc(hidden)]
pub use self::{TableArgs as LookAtList, WatchArgs as Look};

/// The option of every command that shows something.
#[derive(Debug, clap::Args)]
pub struct WatchArgs {
    /// Refresh at this interval (2s if none is given), until interrupted.
    #[arg(long, value_name = "TIME", num_args = 0..=1, require_equals = true, default_missing_value = "2s",
        value_parser = duration::parse)]
    watch: Option<Duration>,
}

/// The options of every command that lists something.
#[derive(Debug, clap::Args)]
pub struct TableArgs {
    /// Print these columns, in this order, such as host,state. '-o wide' prints all columns.
    #[arg(long, value_name = "COLUMN", value_delimiter = ',')]
    columns: Vec<String>,
    #[command(flatten)]
    display: WatchArgs,
}

/// Arguments of a command that lists replicated objects.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Read from one controller, without a quorum. The result may be out of date.
    #[arg(long)]
    pub(super) local: bool,
    #[command(flatten)]
    pub(super) display: TableArgs,
}

impl ListArgs {
    pub(super) async fn print<T: Fetch + Listed>(&self, globals: &Globals) -> Result<(), Failure> {
        self.display.print_all::<T>(globals, self.local).await
    }
}

impl TableArgs {
    pub(super) async fn print_all<T: Fetch + Listed>(&self, globals: &Globals, local: bool) -> Result<(), Failure> {
        self.print(globals, async |client| T::fetch(client, local).await).await
    }

    /// Prints what `fetch` returns, once or at each refresh.
    pub async fn print<T: Listed>(
        &self,
        globals: &Globals,
        fetch: impl AsyncFn(&mut Client) -> Result<Vec<T>, Failure>,
    ) -> Result<(), Failure> {
        let columns = chosen::<T>(globals.output, &self.columns)?;
        self.display.show(globals, fetch, |items| list(globals.output, &columns, items)).await
    }
}

impl WatchArgs {
    /// Prints what `fetch` returns, once or at each refresh. `text` renders the table format.
    pub async fn print<T: Printed>(
        &self,
        globals: &Globals,
        fetch: impl AsyncFn(&mut Client) -> Result<Vec<T>, Failure>,
        text: impl Fn(&[T]) -> String,
    ) -> Result<(), Failure> {
        if globals.output == Format::Name {
            return Err(Failure::new(
                Exit::Usage,
                "-o name is for lists, and this command prints no list; use -o json",
            ));
        }
        self.show(globals, fetch, text).await
    }

    /// With `--watch`, transient failures are printed and only a permanent one ends the loop.
    async fn show<T: Printed>(
        &self,
        globals: &Globals,
        fetch: impl AsyncFn(&mut Client) -> Result<Vec<T>, Failure>,
        text: impl Fn(&[T]) -> String,
    ) -> Result<(), Failure> {
        let mut client = globals.client()?;
        let Some(pause) = self.watch else {
            return output::print(globals.output, &fetch(&mut client).await?, text);
        };
        let _no_progress = Pause::begin();
        loop {
            match fetch(&mut client).await {
                Ok(items) => output::write(&(clear_screen() + &output::part(globals.output, &items, &text)))?,
                Err(failure) if matches!(failure.exit, Exit::TimedOut | Exit::Unreachable) => {
                    output::write(&clear_screen())?;
                    write!(std::io::stderr().lock(), "{failure}").map_err(|error| Failure::of(Exit::Failed, &error))?;
                }
                Err(failure) => return Err(failure),
            }
            sleep(pause).await;
        }
    }
}

/// Returns the sequence that clears the screen, or nothing if the output is not a terminal.
fn clear_screen() -> String {
    if std::io::stdout().is_terminal() { "\x1b[H\x1b[2J".into() } else { String::new() }
}

/// Returns the columns with these names, or the usual ones.
pub(super) fn chosen<T: Listed>(format: Format, names: &[String]) -> Result<Vec<&'static Column<T>>, Failure> {
    if names.is_empty() {
        return Ok(usual(format));
    }
    match format {
        Format::Table | Format::Wide => {}
        Format::Name => {
            return Err(Failure::new(Exit::Usage, "-o name prints one column; it cannot be combined with --columns"));
        }
        Format::Json | Format::Yaml | Format::Jsonl => {
            let message = "JSON and YAML output has no columns; leave --columns out";
            return Err(Failure::new(Exit::Usage, message));
        }
    }
    let find = |name: &String| {
        let wanted = name.trim().to_ascii_lowercase().replace(' ', "-");
        T::COLUMNS.iter().find(|column| column.key() == wanted).ok_or_else(|| {
            let known: Vec<String> = T::COLUMNS.iter().map(Column::key).collect();
            Failure::new(Exit::Usage, format!("there is no column '{name}'; there are {}", known.join(", ")))
        })
    };
    names.iter().map(find).collect()
}

#[cfg(test)]
mod tests {
    use serde::Serialize;

    use quorumfence_node_client::output::columns::listing;

    use super::*;

    #[derive(Serialize)]
    struct Row(u8);

    impl Printed for Row {
        const KIND: &'static str = "Row";
    }

    impl Listed for Row {
        const COLUMNS: &'static [Column<Self>] = &[
            Column::new("NUMBER", |row| row.0.to_string()),
            Column::wide("TWICE AS MUCH", |row| (2 * row.0).to_string()),
        ];
        const NONE: &'static str = "No row.";
    }

    fn check(format: Format, names: &[&str], expect: &str) {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let columns = chosen::<Row>(format, &names).expect("they exist");
        assert_eq!(list(format, &columns, &[Row(3)]), expect, "{names:?}");
    }

    #[test]
    fn columns_are_the_usual_ones_or_all_or_those_that_were_chosen() {
        check(Format::Table, &[], "NUMBER\n3\n");
        check(Format::Wide, &[], "NUMBER  TWICE AS MUCH\n3       6\n");
        check(Format::Table, &["twice-as-much", "NUMBER"], "TWICE AS MUCH  NUMBER\n6              3\n");
        assert_eq!(listing::<Row>(Format::Table, &[]), "No row.\n");
    }

    #[test]
    fn scripts_get_one_line_for_each_item_and_none_for_an_empty_list() {
        let printed = |format, items: &[Row]| output::document(format, items, |items| list(format, &[], items));
        assert_eq!(printed(Format::Name, &[Row(3), Row(4)]), "3\n4\n");
        assert_eq!([Format::Name, Format::Jsonl].map(|format| printed(format, &[])), ["", ""]);
    }

    #[test]
    fn a_column_that_does_not_exist_is_refused_with_those_that_do() {
        let refused = |format, name: &str| chosen::<Row>(format, &[name.into()]).err().map(|failure| failure.message);
        let known = "there is no column 'size'; there are number, twice-as-much";
        assert_eq!(refused(Format::Table, "size").as_deref(), Some(known));
        assert!(refused(Format::Json, "number").is_some_and(|message| message.contains("no columns")));
    }
}
