//! Progress as the vertexes of BuildKit's graph: one for each step, each pull, and the naming of the image.

use super::display::Display;
use super::messages::{Progress, Timestamp, Vertex, VertexLog, VertexStatus};
use builder::{Error, Event, Step};
use bytes::Bytes;
use images::{Digest, ImageId, Phase, Reference};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

/// Name of the last vertex.
const EXPORT: &str = "exporting to image";

pub(super) struct Vertexes {
    /// Makes the digests differ from those of other builds that the client shows at the same time.
    build: String,
    send: Box<dyn Fn(Progress) + Send + Sync>,
    /// Vertexes that have started and not ended, by key.
    open: Mutex<BTreeMap<String, Vertex>>,
}

fn now() -> Option<Timestamp> {
    Some(SystemTime::now().into())
}

impl Vertexes {
    pub fn new(build: &str, send: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        Self {
            build: build.into(),
            send: Box::new(send),
            open: Mutex::default(),
        }
    }

    fn open(&self) -> MutexGuard<'_, BTreeMap<String, Vertex>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn digest(&self, key: &str) -> String {
        Digest::of(format!("{} {key}", self.build).as_bytes()).to_string()
    }

    /// Starts a vertex unless it is open, and returns the time of its start.
    fn start(&self, key: &str, name: String) -> Option<Timestamp> {
        if let Some(vertex) = self.open().get(key) {
            return vertex.started.clone();
        }
        let vertex = Vertex {
            digest: self.digest(key),
            name,
            started: now(),
            ..Vertex::default()
        };
        self.open().insert(key.into(), vertex.clone());
        let started = vertex.started.clone();
        self.send_vertex(vertex);
        started
    }

    fn end(&self, key: &str, error: String) {
        let vertex = self.open().remove(key);
        if let Some(vertex) = vertex {
            self.send_vertex(Vertex {
                completed: now(),
                error,
                ..vertex
            });
        }
    }

    fn send_vertex(&self, vertex: Vertex) {
        (self.send)(Progress {
            vertexes: vec![vertex],
            ..Progress::default()
        });
    }

    fn send_status(&self, status: VertexStatus) {
        (self.send)(Progress {
            transfers: vec![status],
            ..Progress::default()
        });
    }

    /// Shows a finished part of a vertex.
    fn note(&self, key: &str, text: String) {
        self.send_status(VertexStatus {
            id: text,
            vertex: self.digest(key),
            at: now(),
            started: now(),
            completed: now(),
            ..VertexStatus::default()
        });
    }
}

impl Display for Vertexes {
    fn step(&self, step: &Step<'_>, event: Event<'_>) {
        let key = &step.id.to_string();
        match event {
            Event::Started => {
                let position = step
                    .position
                    .map(|(number, total)| format!("{number}/{total}"));
                let label: Vec<&str> = step.stage.into_iter().chain(position.as_deref()).collect();
                let name = match label.is_empty() {
                    true => step.text.to_owned(),
                    false => format!("[{}] {}", label.join(" "), step.text),
                };
                self.start(key, name);
            }
            Event::Note(text) => self.note(key, text.into()),
            Event::Output { is_stderr, data } => (self.send)(Progress {
                logs: vec![VertexLog {
                    vertex: self.digest(key),
                    at: now(),
                    stream: 1 + i64::from(is_stderr),
                    data: Bytes::copy_from_slice(data),
                }],
                ..Progress::default()
            }),
            Event::Layer { is_cached, .. } => {
                if let Some(vertex) = self.open().get_mut(key) {
                    vertex.cached = is_cached;
                }
            }
            // Clients show a step with this text as cancelled, not as failed.
            Event::Ended {
                error: Some(Error::Cancelled),
            } => self.end(key, "context canceled".into()),
            Event::Ended { error } => {
                self.end(key, error.map(Error::to_string).unwrap_or_default())
            }
        }
    }

    fn pull(&self, image: &str, report: &images::Progress) {
        let key = &format!("pull {image}");
        self.send_status(VertexStatus {
            started: self.start(key, format!("[internal] {key}")),
            id: report.object.clone(),
            vertex: self.digest(key),
            current: report.done_bytes.cast_signed(),
            total: report.total_bytes.unwrap_or_default().cast_signed(),
            at: now(),
            completed: now().filter(|_| report.phase == Phase::Done),
        });
    }

    fn pulled(&self, image: &str) {
        self.end(&format!("pull {image}"), String::new());
    }

    /// Shows nothing: BuildKit has no warning about unused arguments, and its clients add arguments of their own.
    fn warn(&self, _: &str) {}

    fn built(&self, id: ImageId, tags: &[Reference]) {
        self.start(EXPORT, EXPORT.into());
        self.note(EXPORT, format!("writing image {id}"));
        for name in tags {
            self.note(EXPORT, format!("naming to {name}"));
        }
        self.end(EXPORT, String::new());
    }
}
