//! A task is ready only once it serves its route.

use crate::shell::in_lab;

fn site(address: &str, option: &str) -> String {
    format!(
        "services:
  web:
    <<: *idle
    command: httpd -f -h /www -p {address}:80
    volumes: ['/srv:/www:ro']
    healthcheck: {{start_period: 5m}}
    x-routes: [{{url: 'http://a.test', port: 80, {option}}}]
    deploy: {{update_config: {{monitor: 100ms, order: start-first}}}}"
    )
}

#[test]
fn a_task_waits_for_its_route_across_restarts_and_passes_only_once() {
    in_lab(1, |[node]| {
        node.write(&site("0.0.0.0", "health_path: /up"))?;
        node.ok("c deploy --detach s")?;
        node.prints_soon("c service ps s_web --no-trunc", "status 404 for GET /up")?;
        node.0.kill()?;
        node.0.start()?;
        node.prints_soon("sleep 1; c service ls", "0/1")?;
        node.ok("touch up")?;
        node.prints_soon("c service ls", "1/1")?;
        node.ok("rm up")?;
        node.0.kill()?;
        node.0.start()?;

        node.write(&site("127.0.0.1", ""))?;
        node.fails("c deploy s", "Let the program listen at 0.0.0.0")?;
        node.prints(
            "curl -s --noproxy '*' -H 'Host: a.test' 127.0.0.1",
            "404 Not Found",
        )
    });
}
