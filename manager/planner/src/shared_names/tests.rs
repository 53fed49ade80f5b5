use super::*;
use crate::deploy::{Author, Rollback, plan, rollback};
use crate::testing::{deploy, link, two_nodes, web_stack};
use api::model::StackSpec;

const AT: Timestamp = Timestamp(5);
const HOST_PORT: &str = "ports: [{target: 80, published: 9000, mode: host}]";

fn judged(state: &State, stack: &StackSpec) -> Result<Vec<Message>, Refusal> {
    judge(
        state,
        &plan(state, stack, &Author::default(), AT, crate::testing::new_id)?.0,
        AT,
    )
}

#[track_caller]
fn assert_refused(state: &State, stack: &StackSpec, part: &str) {
    let text = judged(state, stack).unwrap_err().to_string();
    assert!(text.contains(part), "{text}");
}

fn with_volume(stack: &str, key: &str, settings: &str) -> StackSpec {
    web_stack(
        stack,
        &format!("volumes: ['{key}:/d']"),
        &format!("volumes: {{{key}: {{{settings}}}}}"),
    )
}

#[test]
fn the_cluster_owns_its_ports() {
    let stack = |port| web_stack("shop", &format!("ports: [{port}]"), "");
    for port in [
        "'4789:80/udp'",
        "'4790:80/udp'",
        "'2377:80'",
        "{target: 80, published: 4790, protocol: udp, mode: host}",
    ] {
        assert_refused(&two_nodes(), &stack(port), "the cluster needs port");
    }
    judged(&two_nodes(), &stack("'4790:80', '2377:80/udp'")).unwrap();
}

#[test]
fn stacks_share_a_port_only_on_different_nodes() {
    let modes = [HOST_PORT, "ports: ['9000:80']"];
    for first in modes {
        let mut state = two_nodes();
        deploy(&mut state, &web_stack("blog", first, ""), "");
        for second in modes {
            assert_refused(
                &state,
                &web_stack("shop", second, ""),
                "published by service blog_web",
            );
        }
    }
    let on = |stack, node| {
        web_stack(
            stack,
            &format!(
                "{HOST_PORT}, deploy: {{placement: {{constraints: [node.hostname=={node}]}}}}"
            ),
            "",
        )
    };
    let mut state = two_nodes();
    deploy(&mut state, &on("blog", "node1"), "");
    judged(&state, &on("shop", "node2")).unwrap();
    deploy(&mut state, &on("shop", "node2"), "");
    assert_refused(&state, &on("shop", "node1"), "blog_web");
}

#[test]
fn a_port_is_free_only_after_the_update_that_drops_it_has_worked() {
    let mut state = two_nodes();
    deploy(&mut state, &web_stack("blog", HOST_PORT, ""), "");
    let service = state.service_by_name("blog_web").unwrap().id;
    crate::testing::running(&mut state, 1, service.0, 1, 1);
    deploy(&mut state, &web_stack("blog", "init: true", ""), "");
    assert_refused(&state, &web_stack("shop", HOST_PORT, ""), "blog_web");
}

#[test]
fn stacks_share_a_volume_only_by_its_full_name() {
    let pair = [("shop", "staging_data"), ("shop_staging", "data")];
    let external = "external: true, name: shop_staging_data";
    for (first, second) in [(pair[0], pair[1]), (pair[1], pair[0])] {
        let (mut state, later) = (two_nodes(), with_volume(second.0, second.1, ""));
        deploy(&mut state, &with_volume(first.0, first.1, ""), "");
        assert_refused(&state, &later, &format!("belongs to stack {},", first.0));
        judged(&state, &with_volume(second.0, "v", external)).unwrap();
        judged(&state, &with_volume("blog", "v", "name: shop_staging_data")).unwrap();

        deploy(&mut state, &with_volume(first.0, "v", external), "");
        judged(&state, &later).unwrap();
        // A commit can't make that choice.
        link(&mut state, first.0, &[]);
        assert_refused(&state, &later, "belongs to stack");
    }
}

#[test]
fn an_existing_conflict_blocks_nothing_and_does_not_return_with_a_rollback() {
    for (mut shop, other) in [
        (
            web_stack("shop", "ports: ['4790:80/udp']", ""),
            web_stack("blog", "", ""),
        ),
        (
            web_stack("shop", HOST_PORT, ""),
            web_stack("blog", HOST_PORT, ""),
        ),
        (
            with_volume("shop", "staging_data", ""),
            with_volume("shop_staging", "data", ""),
        ),
    ] {
        let mut state = two_nodes();
        deploy(&mut state, &shop, "");
        deploy(&mut state, &other, "");
        shop.services
            .get_mut("shop_web")
            .unwrap()
            .spec
            .template
            .container
            .init = true;
        judged(&state, &shop).unwrap();

        deploy(&mut state, &web_stack("shop", "", ""), "");
        let request = Rollback {
            stack: "shop",
            to: Some(1),
            ..Rollback::default()
        };
        let (ops, _) = rollback(
            &state,
            &request,
            &Author::default(),
            AT,
            crate::testing::new_id,
        )
        .unwrap();
        judge(&state, &ops, AT).unwrap_err();
    }
}

#[test]
fn a_deploy_warns_of_a_commit_that_came_first_to_its_host() {
    let mut state = two_nodes();
    deploy(
        &mut state,
        &web_stack(
            "shop",
            "x-routes: ['http://bank.shop.test/login -> 80']",
            "",
        ),
        "a",
    );
    let bank = web_stack("bank", "x-routes: ['http://bank.shop.test -> 80']", "");
    for (allowed, warnings) in [("host:*.shop.test", 1), ("host:bank.shop.test", 0)] {
        link(&mut state, "shop", &[allowed]);
        assert_eq!(judged(&state, &bank).unwrap().len(), warnings);
    }
}

#[test]
fn a_deploy_warns_once_of_an_alias_that_another_stack_has() {
    let mut state = two_nodes();
    deploy(&mut state, &web_stack("blog", "", ""), "");
    let edge = "networks: {edge: {external: true, name: blog_default}}";
    for (alias, warnings) in [("store", 0), ("blog_web", 1), ("blog_web, more", 0)] {
        let shop = web_stack(
            "shop",
            &format!("networks: {{edge: {{aliases: [{alias}]}}}}"),
            edge,
        );
        assert_eq!(judged(&state, &shop).unwrap().len(), warnings, "{alias}");
        deploy(&mut state, &shop, "");
    }
}
