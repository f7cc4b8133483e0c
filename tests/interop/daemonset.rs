//! Follows the printed steps for Kubernetes with a real API server. The test plays the kubelet: it gets each pod's
//! token, and runs the containers of the `DaemonSet` as processes.

mod nightly {
    use std::os::unix::fs::symlink;
    use std::path::Path;
    use std::process::Command;

    use ampora_test_kit::{Kubernetes, Output};
    use serde_json::{Value, json};

    use crate::AMPORA;
    use crate::interop::clients::{Supervisor, build};
    use crate::interop::onboarding::Instructions;
    use crate::interop::testbed::Testbed;

    const NAMESPACE: &str = "/api/v1/namespaces/collectors";

    /// Runs the step that creates the rule. Functions stand in for `kubectl`, and give the API server's answers.
    fn create_rule(testbed: &Testbed, cluster: &Kubernetes, step: &str) {
        const FUNCTIONS: &str = r#"
            kubectl() { case "$3" in kube-system) echo "$CLUSTER";; */jwks) echo "$KEYS";; *) echo "$ISSUER";; esac; }
            jq() { cat; }
            ampora() { "$PROGRAM" "$@"; }
        "#;
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let mut shell = Command::new("sh");
        shell.args(["-ec", &format!("{FUNCTIONS}\n{step}")]).current_dir(testbed.node.home()).envs([
            ("CLUSTER", text(&cluster.get("/api/v1/namespaces/kube-system")["metadata"]["uid"])),
            ("ISSUER", text(&cluster.get("/.well-known/openid-configuration")["issuer"])),
            ("KEYS", cluster.get("/openid/v1/jwks").body.to_string()),
            ("PROGRAM", AMPORA.path().display().to_string()),
            ("AMPORA_URL", testbed.node.admin_url()),
            ("AMPORA_TOKEN", testbed.node.token.clone()),
        ]);
        Output::of(&mut shell).succeeded();
    }

    /// Creates a pod on a node, and runs its init container with `dir` for each volume.
    fn initialize(cluster: &Kubernetes, template: &Value, node: &str, dir: &Path) -> Output {
        let (name, mut spec) = (dir.file_name().unwrap().to_str().unwrap(), template.clone());
        spec["nodeName"] = json!(node);
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
        cluster.create(&format!("{NAMESPACE}/pods"), &pod.to_string()).expect_success();
        let projected = &spec["volumes"][0]["projected"]["sources"][0]["serviceAccountToken"];
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {
            "audiences": [projected["audience"]],
            "expirationSeconds": projected["expirationSeconds"],
            "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": name},
        }});
        let path = format!("{NAMESPACE}/serviceaccounts/{}/token", spec["serviceAccountName"].as_str().unwrap());
        let token = cluster.create(&path, &request.to_string()).expect_success();
        std::fs::write(dir.join(projected["path"].as_str().unwrap()), token["status"]["token"].as_str().unwrap())
            .unwrap();

        for (program, name) in [("otelcol-quiet", "otelcol-contrib"), ("otelcol", "otelcol")] {
            symlink(build("collector").join(program), dir.join(name)).unwrap();
        }
        let container = &spec["initContainers"][0];
        let mounts = container["volumeMounts"].as_array().unwrap().iter().map(|it| it["mountPath"].as_str().unwrap());
        let args = container["args"].as_array().unwrap().iter().map(|arg| {
            let arg = arg.as_str().unwrap().replace("$(NODE_NAME)", node);
            let mut paths = mounts.clone().chain(["/usr/bin"]);
            paths
                .find(|path| arg.contains(path))
                .map_or_else(|| arg.clone(), |it| arg.replace(it, dir.to_str().unwrap()))
        });
        Output::of(AMPORA.command(dir).args(args))
    }

    #[test]
    fn each_node_keeps_one_identity_and_another_account_gets_none() {
        let (cluster, testbed) = (Kubernetes::start(), Testbed::new(&["opamp.auth=token"]));
        let instructions = Instructions::print(&testbed, "kubernetes");
        create_rule(&testbed, &cluster, instructions.step("enrollment rules put"));
        let accounts = format!("{NAMESPACE}/serviceaccounts");
        let collections = ["/api/v1/namespaces", &accounts, "/apis/apps/v1/namespaces/collectors/daemonsets"];
        let documents = instructions.step("DaemonSet").split("---\n").zip(collections);
        let created = documents.map(|(yaml, path)| cluster.create(&format!("{path}?fieldValidation=Strict"), yaml));
        let created: Vec<Value> = created.map(|response| response.expect_status(201)).collect();
        let mut template = created[2]["spec"]["template"]["spec"].clone();

        let start = |node: &str, pod: &str| {
            let dir = testbed.client_dir(pod);
            let uid = initialize(&cluster, &template, node, &dir).succeeded().split(' ').nth(1).unwrap().to_owned();
            (Supervisor::restart(&dir), uid)
        };
        let (supervisor, uid) = start("a", "first");
        assert_eq!(testbed.wait_for_uid(), uid);
        assert_eq!(testbed.agent(&uid)["labels"]["host.name"], "a");
        supervisor.stop();
        testbed.wait_released(&uid);
        let (_supervisor, next) = start("a", "second");
        assert_eq!([next, testbed.wait_for_uid()], [uid.as_str(); 2]);
        assert_ne!(start("b", "third").1, uid);

        cluster.create(&accounts, "{apiVersion: v1, kind: ServiceAccount, metadata: {name: other}}").expect_success();
        template["serviceAccountName"] = json!("other");
        let refused = initialize(&cluster, &template, "a", &testbed.client_dir("stranger")).failed(1);
        assert!(refused.contains("no enrollment rule accepts"), "{refused}");
    }
}
