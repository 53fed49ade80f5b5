//! A pipeline that has only `curl` and a deploy token.

use crate::Output;
use crate::shell::{Shell, contains};
use anyhow::{Result, ensure};

pub const DASHBOARD: &str = "https://dash.test";

/// Shell on a manager in which `curl` reaches the dashboard. It has `$DEPLOY_TOKEN`, `$DEPLOY_URL`, and these commands:
///
/// - `ask PATH [OPTION…]` sends a request about the stack,
/// - `send [QUERY [OPTION…]]` uploads its input.
pub struct Pipeline<'a> {
    pub node: Shell<'a>,
    pub token: String,
    stack: String,
}

impl<'a> Pipeline<'a> {
    /// Publishes the dashboard, links a stack with these options, and adds the user `ci`.
    pub fn create(node: Shell<'a>, stack: &str, options: &str) -> Result<Self> {
        node.ok(&format!(
            r"c cluster update --dashboard {DASHBOARD}; c stack link {stack} --uploads {options}
            printf '%s\n' silent show-error insecure noproxy=dash.test resolve=dash.test:443:127.0.0.1 >.curlrc"
        ))?;
        let token = node.ok(&format!(
            "c user add ci --role deployer --stack {stack} --token 2>/dev/null"
        ))?;
        let pipeline = Self {
            node,
            token,
            stack: stack.into(),
        };
        pipeline.prints_soon("ask status", "last_run")?;
        Ok(pipeline)
    }

    fn script(&self, script: &str) -> String {
        let Self { token, stack, .. } = self;
        format!(
            r#"export CURL_HOME=/srv DEPLOY_TOKEN={token} DEPLOY_URL={DASHBOARD}/stacks/{stack}
            ask() {{ path=$1; shift; curl --fail-with-body -H "Authorization: Bearer $DEPLOY_TOKEN" "$@" "$DEPLOY_URL/$path"; }}
            send() {{ query=${{1:-}}; test $# = 0 || shift; ask "deploy?$query" --data-binary @- "$@"; }}
            {script}"#
        )
    }

    pub fn run(&self, script: &str) -> Result<Output> {
        self.node.run(&self.script(script))
    }

    pub fn ok(&self, script: &str) -> Result<String> {
        self.node.ok(&self.script(script))
    }

    pub fn prints(&self, script: &str, part: &str) -> Result<()> {
        self.node.prints(&self.script(script), part)
    }

    pub fn prints_soon(&self, script: &str, part: &str) -> Result<()> {
        self.node.prints_soon(&self.script(script), part)
    }

    /// Returns the output of a script whose request must fail with this status and text.
    pub fn refused(&self, script: &str, status: u16, part: &str) -> Result<String> {
        let output = self.run(script)?;
        ensure!(!output.success(), "{output:?}");
        contains(
            &output.stdout,
            &[&format!("returned error: {status}"), part],
        )?;
        Ok(output.stdout)
    }
}
