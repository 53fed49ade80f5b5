//! Built files across releases: `x-assets`, and volumes that hide them.

use crate::operation::dashboard::{self, browser::Browser};
use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

/// Deploys a page that imports the script of its version only when its button is clicked.
fn deploy_version(node: Shell<'_>, version: u32, host: &str) -> Result<String> {
    node.ok(&format!(
        r#"rm -rf app; mkdir -p app/www/assets/js; cd app
        printf 'FROM busybox:1\nCOPY www /www\n' >Dockerfile
        echo 'document.title = "script {version}"' >www/assets/js/{version}.js
        echo 'version {version}' | tee www/assets/same.txt >www/assets/js/.manifest-{version}
        echo '<button onclick="import(`/assets/js/{version}.js`)">Open</button>' >www/index.html
        echo .js:text/javascript >www/httpd.conf"#
    ))?;
    node.deploy(&format!(
        "services:
  web:
    build: app
    command: httpd -f -h /www -c /www/httpd.conf
    read_only: true
    x-assets: /www/assets
    x-routes: ['http://app.test -> 80']
    deploy: {{placement: {{constraints: [node.hostname=={host}]}}, update_config: {{monitor: 1s}}}}"
    ))
}

fn check_assets(node: Shell<'_>, version: u32, scripts: &str) -> Result<()> {
    let listed = node.ok("echo $(c exec s_web ls -A /www/assets/js)")?;
    ensure!(
        listed == format!(".manifest-{version} {scripts}"),
        "{listed}"
    );
    node.prints(
        "c exec s_web cat /www/assets/same.txt",
        &format!("version {version}"),
    )
}

#[test]
fn an_open_tab_imports_the_script_of_the_previous_release() {
    dashboard::in_lab(2, 1, |lab| {
        let node = Shell(lab.node(1));
        let mut browser = Browser::start(
            lab.neighbour()?,
            &format!("MAP app.test {}", lab.node(1).address()),
        )?;
        deploy_version(node, 1, "node1")?;
        browser.open("http://app.test/")?;

        // This node has never run the first release.
        deploy_version(node, 2, "node2")?;
        browser.click("body", "Open")?;
        browser.until("document.title == 'script 1'")?;
        node.ok("c service restart s_web")?;
        check_assets(node, 2, "1.js 2.js")?;

        deploy_version(node, 3, "node2")?;
        check_assets(node, 3, "2.js 3.js")?;
        browser.open("http://app.test/?3")?;
        node.ok("c stack rollback s")?;
        browser.click("body", "Open")?;
        browser.until("document.title == 'script 3'")?;
        check_assets(node, 2, "2.js 3.js")
    });
}

#[test]
fn a_volume_is_named_only_if_it_hides_a_changed_file() {
    in_lab(1, |[node]| {
        node.ok(r"mkdir -p app/public; cd app; echo old | tee public/app.css public/settings >code; printf 'FROM busybox:1\nCOPY . /\n' >Dockerfile")?;
        let file = "volumes: {files: }
services:
  app:
    build: app
    command: sleep 999
    init: true
    deploy: {update_config: {monitor: 1s}}
    volumes: ['files:/public']";
        node.deploy(file)?;

        node.ok("c exec s_app sh -c 'echo own >/public/settings'; echo new >app/code")?;
        let output = node.deploy(&format!("{file}\n    x-assets: /typo"))?;
        ensure!(!output.contains("hides"), "{output}");
        contains(&output, &["the image has no folder /typo"])?;

        node.ok("echo new >app/public/app.css")?;
        contains(
            &node.deploy(file)?,
            &["volume s_files at /public hides files that the new image has changed: app.css. A"],
        )?;

        node.write(&format!("{file}\n    x-assets: /public/js"))?;
        node.fails("c deploy s", "the mount at /public hides")
    });
}
