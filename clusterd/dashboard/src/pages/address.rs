//! Addresses of pages.

use crate::fields::{Fields, link};
use std::time::Duration;

/// Fields of the query that links to the same page keep.
const KEPT: [&str; 7] = ["name", "service", "run", "search", "span", "ended", "page"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Page {
    Overview,
    Services,
    Stack,
    Run,
    Service,
    Node,
    Volumes,
    Volume,
    Routes,
    Route,
    Jobs,
    Events,
    Deploy,
}

impl Page {
    const ALL: [Self; 13] = [
        Self::Overview,
        Self::Services,
        Self::Stack,
        Self::Run,
        Self::Service,
        Self::Node,
        Self::Volumes,
        Self::Volume,
        Self::Routes,
        Self::Route,
        Self::Jobs,
        Self::Events,
        Self::Deploy,
    ];

    fn path_and_title(self) -> (&'static str, &'static str) {
        match self {
            Self::Overview => ("", "Overview"),
            Self::Services => ("services", "Services"),
            Self::Stack => ("stack", "Stack"),
            Self::Run => ("run", "Run"),
            Self::Service => ("service", "Service"),
            Self::Node => ("node", "Node"),
            Self::Volumes => ("volumes", "Volumes"),
            Self::Volume => ("volume", "Volume"),
            Self::Routes => ("routes", "Routes"),
            Self::Route => ("route", "Route"),
            Self::Jobs => ("jobs", "Jobs"),
            Self::Events => ("events", "Events"),
            Self::Deploy => ("deploy", "Deploy"),
        }
    }

    pub fn path(self) -> &'static str {
        self.path_and_title().0
    }

    pub fn title(self) -> &'static str {
        self.path_and_title().1
    }

    /// Returns the entry of the menu that the page belongs to.
    pub fn section(self) -> Self {
        match self {
            Self::Stack | Self::Run | Self::Service => Self::Services,
            Self::Node => Self::Overview,
            Self::Route => Self::Routes,
            Self::Volume => Self::Volumes,
            other => other,
        }
    }

    /// Returns the relative URL of the page of an object. The name is empty for a list.
    pub fn url_of(self, name: &str) -> String {
        link(self.path(), &[("name", name)])
    }

    /// Returns the interval of the detail region's updates without an event; `None` without such a region.
    pub fn detail_interval(self) -> Option<Duration> {
        match self {
            Self::Routes | Self::Volumes | Self::Run => Some(Duration::from_secs(3)),
            // It reads the repositories.
            Self::Volume => Some(Duration::from_secs(300)),
            Self::Overview
            | Self::Stack
            | Self::Service
            | Self::Node
            | Self::Route
            | Self::Events => Some(Duration::from_secs(10)),
            _ => None,
        }
    }

    /// Returns the interval of the inserts' updates; `None` without any.
    pub fn inserts_interval(self) -> Option<Duration> {
        match self {
            Self::Stack | Self::Service => Some(Duration::from_secs(1)),
            Self::Overview => Some(Duration::from_secs(10)),
            _ => None,
        }
    }

    /// Returns true if an event about this kind of object may change the detail region.
    pub fn detail_shows(self, kind: &str) -> bool {
        match self {
            Self::Events | Self::Routes => true,
            Self::Volumes => matches!(kind, "volume" | "node" | "service"),
            Self::Volume => kind == "volume",
            _ => false,
        }
    }
}

/// A page with its query.
#[derive(Debug, Clone)]
pub struct Address {
    pub page: Page,
    pub(crate) query: Fields,
}

impl Address {
    /// Returns the page at a path without its leading slash, if there is one.
    pub(crate) fn parse(path: &str, query: Fields) -> Option<Self> {
        let page = Page::ALL.into_iter().find(|page| page.path() == path)?;
        let needs_name = page.section() != page;
        (!needs_name || !query.get("name").is_empty()).then_some(Self { page, query })
    }

    /// Returns the name or id of the page's object.
    pub fn name(&self) -> &str {
        self.query.get("name")
    }

    pub fn title(&self) -> &str {
        match self.page {
            Page::Stack | Page::Service | Page::Route => self.name(),
            page => page.title(),
        }
    }

    pub fn url(&self) -> String {
        self.url_with("", "")
    }

    /// Returns the relative URL with another value in one field.
    pub fn url_with(&self, field: &str, value: &str) -> String {
        let fields = KEPT.map(|name| {
            (
                name,
                if name == field {
                    value
                } else {
                    self.query.get(name)
                },
            )
        });
        link(self.page.path(), &fields)
    }
}
