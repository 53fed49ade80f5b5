//! Requests to an application's site.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use cluster_lab::Node;

use crate::apps::{Access, App, Data};

/// Host of the routes, as in the examples' `.env.example`.
const HOST: &str = "notes.test";

/// Longest wait for a response. A slow first request takes 10 s.
const TIMEOUT_SECONDS: &str = "20";

#[derive(Clone, Copy)]
pub struct Site<'a> {
    pub app: &'a App,
    pub node: Node<'a>,
}

pub struct Response {
    pub status: u16,
    body: String,
}

impl Site<'_> {
    pub fn home_page(&self) -> Result<Response> {
        self.request("/", &[])
    }

    /// Fails unless the home page has this status and label.
    pub fn check_page(&self, status: u16, label: &str) -> Result<()> {
        let page = self.home_page()?;
        ensure!(
            page.status == status,
            "the home page returns {}",
            page.status
        );
        ensure!(
            page.body.contains(label),
            "the home page is that of another release"
        );
        Ok(())
    }

    /// Adds a row and returns its number, if the site stores any. For a counter, that is its new value.
    pub fn add_row(&self) -> Result<Option<u64>> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        match self.app.data {
            Data::Nothing => Ok(None),
            Data::Counter => self.count().map(Some),
            Data::Notes => {
                let row = NEXT.fetch_add(1, Ordering::Relaxed);
                let response = self.request("/notes", &["--data", &format!("text={row}")])?;
                ensure!(
                    response.status == 201,
                    "adding a note returns {}",
                    response.status
                );
                Ok(Some(row))
            }
        }
    }

    /// Fails unless the site still has these rows, which are in the order of their creation.
    pub fn check_rows(&self, rows: &[u64]) -> Result<()> {
        match self.app.data {
            Data::Nothing => {}
            Data::Counter => {
                let mut counts = rows.to_vec();
                counts.push(self.count()?);
                ensure!(
                    counts.is_sorted_by(|earlier, later| earlier < later),
                    "the counter went back: {counts:?}"
                );
            }
            Data::Notes => {
                let response = self.request("/notes", &[])?;
                ensure!(
                    response.status == 200,
                    "listing the notes returns {}",
                    response.status
                );
                let notes: Vec<String> = serde_json::from_str(&response.body)?;
                let lost = rows
                    .iter()
                    .filter(|row| !notes.contains(&row.to_string()))
                    .count();
                ensure!(lost == 0, "{lost} of {} notes are lost", rows.len());
            }
        }
        Ok(())
    }

    fn count(&self) -> Result<u64> {
        let page = self.home_page()?;
        let (_, rest) = page
            .body
            .split_once("seen ")
            .context("the home page has no counter")?;
        Ok(rest.trim_end_matches(" times.\n").parse()?)
    }

    fn request(&self, path: &str, options: &[&str]) -> Result<Response> {
        let address = self.node.address();
        let url = match self.app.access {
            Access::Route => format!("https://{HOST}{path}"),
            Access::PublishedPort(port) => format!("http://{address}:{port}{path}"),
        };
        let resolve = format!("{HOST}:443:{address}");
        let mut words = vec!["curl", "-sS", "--insecure", "--noproxy", "*", &url];
        words.extend(["--resolve", &resolve, "--max-time", TIMEOUT_SECONDS]);
        words.extend(["--write-out", "\n%{http_code}"]);
        words.extend(options);
        let output = self.node.run(words)?;
        ensure!(output.success(), "{}", output.stderr.trim());
        let (body, status) = output
            .stdout
            .rsplit_once('\n')
            .context("curl printed no status")?;
        Ok(Response {
            status: status.parse()?,
            body: body.to_owned(),
        })
    }
}
