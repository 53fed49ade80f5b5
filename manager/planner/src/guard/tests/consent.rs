//! Consent to the effects on data that exists.

use super::*;
use crate::consent::Consent;
use crate::refusal::Refusal;

impl Cluster {
    fn planned(&self, file: &StackSpec) -> Vec<Op> {
        let author = Author::default();
        let planned = plan(&self.state, file, &author, self.now, testing::new_id);
        planned.unwrap().0
    }

    fn request(&mut self, mut ops: Vec<Op>, caller: Caller<'_>) -> Result<(), Refusal> {
        admit(&self.state, &mut ops, caller, self.now)?;
        self.commit_and_work(ops);
        Ok(())
    }

    /// Returns the ids of the effects for which an administrator is asked.
    fn asked(&self, mut ops: Vec<Op>) -> Vec<String> {
        let refusal = admit(&self.state, &mut ops, Caller::ADMIN, self.now).err();
        refusal.map_or_else(Vec::new, |refusal| refusal.question.unwrap().ids())
    }
}

#[test]
fn a_lost_volume_or_backup_needs_consent_and_is_then_no_finding() {
    for (next, id) in [
        (
            file("shop_db", "shop_typo", backup()),
            "leave-data:shop_orders",
        ),
        (
            file("shop_db", "shop_orders", None),
            "no-backup:shop_orders",
        ),
    ] {
        let mut cluster = Cluster::new();
        cluster.deploy(&file("shop_db", "shop_orders", backup()));
        assert_eq!(cluster.asked(cluster.planned(&next)), [id]);

        let other = ["no-backup:shop_other".to_owned()];
        let refused = cluster.request(cluster.planned(&next), Caller::accepting(&other));
        assert!(refused.is_err());

        let accepted = [id.to_owned(), other[0].clone()];
        let ops = cluster.planned(&next);
        cluster.request(ops, Caller::accepting(&accepted)).unwrap();
        assert_eq!(cluster.findings(), [""; 0]);
        assert_eq!(cluster.asked(cluster.planned(&next)), [""; 0]);
    }
}

#[test]
fn a_waived_backup_needs_no_consent() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_orders", backup()));
    let waived = VolumePolicy {
        skips_backup: true,
        ..VolumePolicy::default()
    };
    let ops = cluster.planned(&file("shop_db", "shop_orders", Some(waived)));
    assert_eq!(cluster.asked(ops), [""; 0]);
}

#[test]
fn an_option_that_removes_a_mount_is_its_consent() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_db", "shop_orders", None));
    let service = cluster.service("shop_db");
    let mut spec = service.spec.clone();
    spec.template.container.mounts.clear();
    let ops = vec![Op::UpdateService {
        id: service.id,
        spec: Box::new(spec),
        vips: service.vips.clone(),
        at_revision: service.meta.revision,
        update: None,
    }];
    assert_eq!(cluster.asked(ops.clone()), ["leave-data:shop_orders"]);
    let update = Caller {
        consent: Consent::Administrator {
            accepted: &[],
            names_each_setting: true,
        },
        ..Caller::ADMIN
    };
    cluster.request(ops, update).unwrap();
}

#[test]
fn an_operator_gets_the_command_for_an_administrator() {
    let mut cluster = Cluster::new();
    cluster.deploy(&file("shop_web", "shop_uploads", None));
    let command = Command::service_scale("shop_web", 3);
    let operator = Caller {
        consent: Consent::Withheld {
            command: Some(&command),
        },
        ..Caller::ADMIN
    };
    let (ops, _) = scaling(&cluster.state, "shop_web", 3).unwrap();
    let refusal = cluster.request(ops, operator).unwrap_err();
    assert_eq!(refusal.question, None);
    assert_eq!(
        refusal.text.cures()[0].command,
        "clusterctl service scale shop_web=3 --accept split-data:shop_uploads"
    );
}

#[test]
fn a_repository_leaves_with_its_node_only_with_consent_unless_the_node_is_lost() {
    let mut cluster = Cluster::new();
    let id = NodeId(2);
    cluster.commit(vec![Op::PutRepository(Box::new(Repository {
        name: "disk".into(),
        node: Some(id),
        ..Repository::default()
    }))]);
    assert_eq!(
        cluster.asked(vec![Op::RemoveNode(id)]),
        ["no-repository:disk"]
    );
    assert_eq!(cluster.asked(vec![Op::RemoveNode(NodeId(3))]), [""; 0]);

    let mut status = cluster.state.nodes()[&id].status.clone();
    status.state = NodeState::Down;
    cluster.commit(vec![Op::SetNodeStatus {
        id,
        status,
        description: None,
        addr: None,
    }]);
    assert_eq!(cluster.asked(vec![Op::RemoveNode(id)]), [""; 0]);
}

#[test]
fn a_drained_service_takes_the_files_of_another_node_only_with_consent() {
    let mut cluster = Cluster::new();
    let with_folder = edited(file("shop_db", "", None), |spec| {
        spec.template.container.mounts[0].source = MountSource::Bind("/srv/db".into());
    });
    let report = |cluster: &mut Cluster, node, kind| {
        cluster.describe(NodeId(node), |known| {
            known.paths.insert("/srv/db".into(), kind);
        });
    };
    report(&mut cluster, 1, PathKind::Folder);
    report(&mut cluster, 2, PathKind::Missing);
    report(&mut cluster, 3, PathKind::Missing);
    cluster.deploy(&with_folder);
    report(&mut cluster, 2, PathKind::Folder);
    let running_on = |cluster: &Cluster| {
        let mut tasks = cluster.state.tasks().values();
        tasks
            .find(|task| task.is_running())
            .and_then(|task| task.node)
    };
    assert_eq!(running_on(&cluster), Some(NodeId(1)));

    let drain = crate::drain::ops(&cluster.state.nodes()[&NodeId(1)]);
    cluster.request(drain, Caller::ADMIN).unwrap();
    assert_eq!(running_on(&cluster), None);
    let command = "`clusterctl volume forget --node node1 /srv/db --accept other-copy:/srv/db`";
    let mut tasks = cluster.state.tasks().values();
    assert!(tasks.any(|task| task.status.message.contains(command)));

    let folder = &cluster.state.volumes()["/srv/db"];
    let forget = vec![scheduler::volumes::forget(&cluster.state, folder, NodeId(1)).unwrap()];
    let asked = cluster.asked(forget.clone());
    assert_eq!(asked, ["other-copy:/srv/db"]);
    cluster.request(forget, Caller::accepting(&asked)).unwrap();
    assert_eq!(running_on(&cluster), Some(NodeId(2)));
}
