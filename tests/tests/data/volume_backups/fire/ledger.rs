//! A visitor of the Django example, and the record of what the site has answered.

use anyhow::{Context, Result, ensure};
use cluster_tests::web::Client;
use jiff::Timestamp;

pub const URL: &str = "http://notes.test/";

/// The creation of a note, whose text is the visit's number, and a look at the home page.
struct Visit {
    began_at: Timestamp,
    /// Absent if the note wasn't confirmed.
    stored_at: Option<Timestamp>,
    ended_at: Timestamp,
    version: Option<u32>,
}

#[derive(Default)]
pub struct Ledger(Vec<Visit>);

fn version(client: &Client) -> Result<u32> {
    let page = client.get(URL)?.with_status(200)?.body;
    let (_, rest) = page
        .split_once("version-")
        .context("the page has no version")?;
    Ok(rest.split('!').next().unwrap_or_default().parse()?)
}

impl Ledger {
    pub fn visit(&mut self, client: &Client) {
        let began_at = Timestamp::now();
        let form = [("content-type", "application/x-www-form-urlencoded")];
        let response = client.send(
            "POST",
            &format!("{URL}notes"),
            &form,
            &format!("text={}", self.0.len()),
        );
        let stored_at = response
            .and_then(|response| response.with_status(201))
            .ok()
            .map(|_| Timestamp::now());
        let version = version(client).ok();
        self.0.push(Visit {
            began_at,
            stored_at,
            ended_at: Timestamp::now(),
            version,
        });
    }

    /// Fails unless the site has the version and exactly the notes of a time.
    ///
    /// `migrated` is the newest version whose migration had run by then. Its time begins there, although visitors still get
    /// the old version until the new one has passed its test.
    pub fn check(&self, client: &Client, at: Timestamp, migrated: u32) -> Result<()> {
        let notes: Vec<String> =
            serde_json::from_str(&client.get(&format!("{URL}notes"))?.with_status(200)?.body)?;
        for (number, visit) in self.0.iter().enumerate() {
            if notes.contains(&number.to_string()) {
                ensure!(visit.began_at <= at, "note {number} is later than {at}");
            } else {
                ensure!(
                    visit.stored_at.is_none_or(|stored_at| stored_at > at),
                    "note {number} from before {at} is missing"
                );
            }
        }
        let before = self
            .0
            .iter()
            .filter(|visit| visit.ended_at < at)
            .filter_map(|visit| visit.version)
            .next_back();
        let found = version(client)?;
        ensure!(
            before == Some(found) || migrated == found,
            "version {found} has returned for {at}, when {before:?} served and {migrated} had migrated"
        );
        println!("{at}: version {found} with {} notes", notes.len());
        Ok(())
    }
}
