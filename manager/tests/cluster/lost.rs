//! Loss of managers, the leader included: the others continue while they have a majority, and otherwise say why they
//! can't.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_lost_leader_is_replaced_and_a_lost_majority_is_reported() {
    let (mut bosses, founding) = three().await;
    bosses[0]
        .control()
        .create_network(network("before"))
        .await
        .unwrap();
    let at = bosses.iter().position(TestManager::leads).unwrap();
    let mut lost = bosses.remove(at);
    lost.kill().await;
    // The proxy waits for the election, so one call is enough.
    bosses[0]
        .control()
        .create_network(network("after"))
        .await
        .unwrap();
    for boss in &bosses {
        assert_eq!(names(boss).await.unwrap(), ["after", "before"]);
    }
    // A worker reaches any remaining manager.
    let hand = TestWorker::join(&founding.tokens.worker, &bosses[1].addr, "node4", None).await;
    hand.control(&bosses[1])
        .list_nodes(ListNodesRequest::default())
        .await
        .unwrap();

    let mut second = bosses.remove(usize::from(!bosses[0].leads()));
    second.kill().await;
    let (code, text) = refused(bosses[0].control().create_network(network("never")).await);
    assert_eq!(code, Code::Unavailable);
    assert!(
        text.contains("managers can be reached, 2 are needed"),
        "{text}"
    );
    assert!(text.contains(&second.addr), "{text}");
    // The remaining manager was a follower, and its leader is gone.
    let request = crate::common::stale(ListNodesRequest::default());
    let listed = bosses[0].control().list_nodes(request).await.unwrap();
    let managers = || listed.get_ref().nodes.iter().filter(|row| row.manager);
    assert_eq!(
        (
            managers().count(),
            managers().filter(|row| row.reachable).count()
        ),
        (3, 1)
    );
    assert!(!managers().any(|row| row.leader), "{listed:?}");
    kill_all(&mut bosses).await;
}

/// Stops the leader again and again until half of the managers are gone.
async fn continues_while_a_majority_is_left(managers: usize) {
    let (first, founding) = TestManager::found(ClusterSpec::default()).await;
    let mut bosses = vec![first];
    for nth in 2..=managers {
        let hostname = format!("node{nth}");
        bosses.push(TestManager::join(&founding.tokens.manager, &bosses[0].addr, &hostname).await);
    }
    let mut made: Vec<String> = Vec::new();
    for round in 0..=managers / 2 {
        if round > 0 {
            let leader = async || bosses.iter().position(TestManager::leads);
            let at = eventually("somebody leads", leader).await;
            bosses.remove(at).kill().await;
        }
        let name = format!("net{round}");
        let through = &bosses[round % bosses.len()];
        through
            .control()
            .create_network(network(&name))
            .await
            .unwrap();
        made.push(name);
        for boss in &bosses {
            assert_eq!(names(boss).await.unwrap(), made, "{managers}, {round}");
        }
    }
    assert_eq!(bosses.len(), managers / 2 + 1);
    bosses.remove(0).kill().await;
    let (code, text) = refused(bosses[0].control().create_network(network("never")).await);
    let need = format!(
        "{} of {managers} managers can be reached, {} are needed",
        managers / 2,
        managers / 2 + 1
    );
    assert_eq!(code, Code::Unavailable);
    assert!(text.contains(&need), "{text}");
    kill_all(&mut bosses).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn five_managers_continue_without_two() {
    continues_while_a_majority_is_left(5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn seven_managers_continue_without_three() {
    continues_while_a_majority_is_left(7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn removing_a_lost_manager_removes_its_vote() {
    let (mut bosses, _) = three().await;
    let hostname = |boss: &TestManager, rows: &[NodeRow]| {
        let nodes = rows.iter().filter_map(|row| row.node.as_ref());
        let mut own = nodes.filter(|node| node.id == convert::id_bytes(boss.id.0));
        own.next().unwrap().description.clone().unwrap().hostname
    };
    let rows = bosses[0].nodes(&[]).await;
    let leader = bosses.iter().position(TestManager::leads).unwrap();
    let (lead, lost) = (leader, (leader + 1) % 3);
    let (lead_name, lost_name) = (
        hostname(&bosses[lead], &rows),
        hostname(&bosses[lost], &rows),
    );
    bosses[lost].kill().await;
    for nth in 0..3 {
        let made = network(&format!("net{nth}"));
        bosses[lead].control().create_network(made).await.unwrap();
    }
    let mut control = bosses[lead].control();
    let status = control.get_status(GetStatusRequest {}).await.unwrap();
    for manager in status.into_inner().managers {
        let is_lost = manager.hostname == lost_name;
        assert_eq!(manager.reachable, !is_lost, "{manager:?}");
        assert!(!is_lost || manager.lag >= 3, "{manager:?}");
    }
    // Both remaining managers are needed.
    let third = &bosses[3 - lead - lost];
    let demote = SetNodeRoleRequest {
        node: third.id.to_string(),
        role: api::proto::Role::Worker.into(),
    };
    let (_, text) = refused(control.set_node_role(demote).await);
    assert!(
        text.contains("stays a manager") && text.contains("only 1 can be reached"),
        "{text}"
    );
    let remove = |node: &str| RemoveNodeRequest {
        node: node.into(),
        force: true,
    };
    let (_, text) = refused(control.remove_node(remove(&lead_name)).await);
    assert!(text.contains("leads the cluster"), "{text}");
    control.remove_node(remove(&lost_name)).await.unwrap();
    let status = control.get_status(GetStatusRequest {}).await.unwrap();
    let left = status.into_inner().managers;
    assert!(
        left.len() == 2 && left.iter().all(|m| m.voter && m.hostname != lost_name),
        "{left:?}"
    );
    control.create_network(network("after")).await.unwrap();
    kill_all(&mut bosses).await;
}
