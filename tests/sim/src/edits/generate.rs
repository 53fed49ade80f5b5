//! Makes the history of a seed.

use super::file::{Edit, File, MOVED_IMAGE, Mount, Policy, STORE_IMAGE, Service, Setting};
use super::step::Step;
use super::{FOLDERS, NODES, STACKS};
use crate::random::Random;
use api::model::is_folder;

const SERVICES: [&str; 4] = ["db", "web", "queue", "cache"];
const SERVICES_MAX: usize = 3;
const VOLUMES: [&str; 4] = ["a", "b", "c", "d"];
const PATHS: [&str; 3] = ["/data", "/data", "/logs"];

/// Returns the steps of a seed.
pub fn history(seed: u64) -> Vec<Step> {
    let mut it = Generator {
        random: Random::new(seed),
        files: STACKS.map(|stack| File {
            stack,
            ..File::default()
        }),
        at: 0,
    };
    let mut steps = Vec::new();
    for _ in 0..it.random.between(5, 9) {
        if it.random.chance(30) {
            it.at = 1 - it.at;
        }
        let (is_first, step) = (it.file().services.is_empty(), it.step());
        let regret = match step {
            _ if is_first => 0,
            Step::Deploy { broken: None, .. } => 25,
            Step::Deploy { .. } | Step::Update(..) | Step::RemoveService(_) => 50,
            _ => 0,
        };
        steps.push(step);
        if it.random.chance(regret) {
            steps.push(it.rollback());
        }
    }
    steps.push(Step::Lose(it.random.place(NODES)));
    for _ in 0..3 {
        steps.extend(it.upkeep());
    }
    if it.random.chance(25) {
        steps.extend(it.deletion());
    }
    steps
}

struct Generator {
    random: Random,
    files: [File; 2],
    /// Index of the stack that the user works on.
    at: usize,
}

impl Generator {
    fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        among[self.random.place(among.len())].clone()
    }

    fn file(&self) -> &File {
        &self.files[self.at]
    }

    fn step(&mut self) -> Step {
        if self.file().services.is_empty() {
            return self.deploy();
        }
        match self.random.below(100) {
            0..56 => self.deploy(),
            56..60 => self.rollback(),
            60..65 => Step::RemoveStack(self.file().stack),
            65..76 => Step::Update(self.service(), self.setting()),
            76..79 => Step::Revert(self.service()),
            79..84 => Step::Scale(self.service(), self.pick(&[0, 1, 1, 2])),
            84..86 => Step::RemoveService(self.service()),
            86..92 => Step::Command(self.service()),
            _ => Step::Lose(self.random.place(NODES)),
        }
    }

    /// Returns the steps of one chore with nodes, volumes or images.
    fn upkeep(&mut self) -> Vec<Step> {
        let volumes = Vec::from_iter(
            self.files
                .iter()
                .flat_map(|file| file.volumes.keys().cloned()),
        );
        let node = self.random.place(NODES);
        let nodes = self.pick(&[vec![node], vec![node, (node + 1) % NODES]]);
        match self.random.below(100) {
            0..15 if !volumes.is_empty() => vec![Step::Move(self.pick(&volumes), node)],
            15..35 if !volumes.is_empty() => vec![Step::Restore(
                self.pick(&volumes),
                self.pick(&[None, Some(node)]),
            )],
            35..50 => vec![self.deploy_with(Setting::Image(MOVED_IMAGE.into()))],
            50..65 => {
                let constraint = Setting::Constraint(Some("node.labels.disk != slow".into()));
                vec![self.deploy_with(constraint), Step::Label(nodes)]
            }
            65..80 => vec![Step::Drain(nodes)],
            _ => vec![self.step()],
        }
    }

    /// Returns the removal of a stack and its volumes, which the user undoes before or after the next deploy.
    fn deletion(&mut self) -> [Step; 4] {
        let stack = self.file().stack;
        let deploy = Step::Deploy {
            stack,
            edits: Vec::new(),
            broken: None,
        };
        let mut steps = [
            Step::RemoveStack(stack),
            Step::RemoveVolumes(stack),
            Step::Undelete(stack),
            deploy,
        ];
        steps.swap(2, self.pick(&[2, 3]));
        steps
    }

    fn deploy_with(&mut self, setting: Setting) -> Step {
        let edit = Edit::Set(self.service(), setting);
        self.files[self.at].edit(&edit);
        Step::Deploy {
            stack: self.file().stack,
            edits: vec![edit],
            broken: None,
        }
    }

    fn rollback(&mut self) -> Step {
        Step::Rollback {
            stack: self.file().stack,
            is_prompt: self.random.chance(30),
        }
    }

    fn deploy(&mut self) -> Step {
        let (mut edits, is_first) = (Vec::new(), self.file().services.is_empty());
        for number in 0..self.random.between(1, 2) + u64::from(is_first) {
            let edit = match (is_first, number) {
                (true, 0) => self.new_service(),
                (true, 1) => self.policy(),
                (true, _) => self.new_service(),
                _ => self.edit(),
            };
            self.files[self.at].edit(&edit);
            edits.push(edit);
        }
        let removes = |it: &Edit| matches!(it, Edit::RemoveService(_) | Edit::RenameService(..));
        let risk = if edits.iter().any(removes) { 35 } else { 12 };
        Step::Deploy {
            stack: self.file().stack,
            edits,
            broken: (!is_first && self.random.chance(risk)).then(|| self.service()),
        }
    }

    fn edit(&mut self) -> Edit {
        let sources = Vec::from_iter(self.file().sources().map(str::to_owned));
        match self.random.below(100) {
            0..10 if self.file().services.len() < SERVICES_MAX => self.new_service(),
            10..19 if self.file().services.len() > 1 => Edit::RemoveService(self.service()),
            19..33 => Edit::RenameService(self.service(), self.free_name()),
            33..46 if !sources.is_empty() => match self.pick(&sources) {
                old if is_folder(&old) => Edit::RenameData(old, self.pick(&FOLDERS).into()),
                old => Edit::RenameData(old, self.new_volume()),
            },
            46..64 => self.policy(),
            64..68 => Edit::Replicas(self.service(), self.pick(&[0, 1, 1, 2])),
            _ => Edit::Set(self.service(), self.setting()),
        }
    }

    fn service(&mut self) -> String {
        self.pick(&Vec::from_iter(self.file().services.keys().cloned()))
    }

    fn free_name(&mut self) -> String {
        let file = self.file();
        let names = SERVICES.map(|it| format!("{}_{it}", file.stack));
        let free = names
            .into_iter()
            .filter(|it| !file.services.contains_key(it));
        self.pick(&Vec::from_iter(free))
    }

    fn new_volume(&mut self) -> String {
        let stack = self.file().stack;
        format!("{stack}_{}", self.pick(&VOLUMES))
    }

    fn new_service(&mut self) -> Edit {
        let port = self.pick(&[8000, 8001]) + if self.at == 0 { 0 } else { 10 };
        let is_free = self
            .file()
            .services
            .values()
            .all(|it| it.port != Some(port));
        let mut service = Service {
            image: self.image(),
            replicas: 1,
            port: (is_free && self.random.chance(20)).then_some(port),
            ..Service::default()
        };
        for (path, percent) in [("/data", 70), ("/logs", 25)] {
            if self.random.chance(percent) {
                service.mounts.insert(path, self.mount());
            }
        }
        Edit::AddService(self.free_name(), service)
    }

    fn image(&mut self) -> String {
        let name = self.pick(&["app", STORE_IMAGE]);
        format!("{name}:{}", self.random.between(1, 3))
    }

    fn mount(&mut self) -> Mount {
        let [own, other] =
            [self.at, 1 - self.at].map(|at| Vec::from_iter(self.files[at].volumes.keys().cloned()));
        let (source, is_shared) = match self.random.below(100) {
            0..12 => (None, false),
            12..22 => (Some(self.pick(&FOLDERS).into()), false),
            22..37 if !own.is_empty() => (Some(self.pick(&own)), true),
            37..62 if !other.is_empty() => (Some(self.pick(&other)), true),
            _ => (Some(self.new_volume()), false),
        };
        Mount {
            source,
            read_only: is_shared && self.random.chance(20),
        }
    }

    fn setting(&mut self) -> Setting {
        match self.random.below(100) {
            0..20 => Setting::Image(self.image()),
            20..68 => Setting::Mount(self.pick(&PATHS), self.mount()),
            68..85 => Setting::Unmount(self.pick(&PATHS)),
            85..88 => Setting::Constraint(None),
            _ => {
                let (relation, node) = (self.pick(&["==", "!="]), self.random.place(NODES) + 1);
                Setting::Constraint(Some(format!("node.hostname {relation} node{node}")))
            }
        }
    }

    fn policy(&mut self) -> Edit {
        let volumes = Vec::from_iter(self.file().volumes.keys().cloned());
        if volumes.is_empty() {
            return Edit::Set(self.service(), self.setting());
        }
        let (automatic, dump) = (Some("automatic"), Some(", dump: export"));
        let policy = Policy {
            backup: self.pick(&[None, None, Some(""), Some(""), dump]),
            standby: self.pick(&[None, None, None, automatic, automatic, Some("manual")]),
        };
        Edit::Policy(self.pick(&volumes), policy)
    }
}
