//! Lists of the kernel's objects, while other programs change them.

use crate::lab::run_in;
use overlay::linux::{Ns, Rtnl, local_link_names};
use std::thread;

/// Number of links that the kernel can't send in one reply.
const MANY_LINKS: usize = 200;

fn add_links(ns: &Ns, prefix: &str) {
    let add = format!("ip link add {prefix}$n type bridge || exit");
    run_in(ns, &format!("for n in $(seq {MANY_LINKS}); do {add}; done"));
}

#[tokio::test]
async fn a_list_of_links_is_whole_while_others_are_added() {
    let ns = Ns::anonymous().unwrap();
    add_links(&ns, overlay::plan::LOCAL_PREFIX);
    let rtnl = Rtnl::open(&ns).unwrap();

    let adding = thread::spawn(move || add_links(&ns, "other"));
    while !adding.is_finished() {
        let names = local_link_names(&rtnl).await.unwrap();
        assert_eq!(names.len(), MANY_LINKS);
    }
    adding.join().unwrap();
}
