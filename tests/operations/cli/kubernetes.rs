//! The files of `catena cluster kubernetes`. The suite `system` applies them to a real API server.

use std::{fs, path::Path};

use crate::{catena, output, stderr, stdout};

const METRICS_API: &str = "k/cluster-wide/metrics-api.yaml";

/// Writes the manifests with these policies to `k`, and returns the advice.
fn write(dir: &Path, policies: &str) -> String {
    let document = format!("scaler: {{policies: {{{policies}}}}}");
    fs::write(dir.join("s.yaml"), document).unwrap();
    let args = "cluster kubernetes --image x --dir k --namespace staging --scaling s.yaml";
    let written = output(catena().args(args.split(' ')).current_dir(dir));
    assert!(written.status.success(), "{}", stderr(&written));
    stdout(&written)
}

#[test]
fn metrics_api_is_claimed_only_for_an_autoscaler_that_needs_it() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    for (policies, is_needed) in [
        ("", false),
        ("user: {min: 1, max: 4, requests-per-second: 5}", true),
        ("user: {min: 1, max: 4, cpu: 0.5}", false),
        ("user: {min: 2, max: 2, requests-per-second: 5}", false),
    ] {
        let advice = write(dir, policies);
        assert_eq!(dir.join(METRICS_API).exists(), is_needed, "{policies}");
        assert_eq!(advice.contains("kubectl create -f"), is_needed, "{advice}");
        for file in fs::read_dir(dir.join("k")).unwrap() {
            let text = fs::read_to_string(file.unwrap().path()).unwrap_or_default();
            assert!(!text.contains("kind: APIService"), "{text}");
        }
    }
}

#[test]
fn secrets_of_the_last_release_keep_their_keys_and_lose_the_metrics_api() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, secrets) = (dir.path(), dir.path().join("k/1-secrets.yaml"));
    write(dir, "user: {min: 1, max: 4, queue-lag: 5}");
    let keys = fs::read_to_string(&secrets).unwrap();
    let api = fs::read_to_string(dir.join(METRICS_API)).unwrap();
    fs::remove_dir_all(dir.join("k/cluster-wide")).unwrap();
    fs::write(&secrets, format!("{keys}---\n{api}")).unwrap();
    let advice = write(dir, "");
    assert!(advice.contains("kubectl delete apiservice"), "{advice}");
    assert_eq!(fs::read_to_string(&secrets).unwrap(), keys);
}

/// Debian's base images have none, and a service with an https:// URL needs them.
#[test]
fn image_has_certificate_authorities() {
    let file = fs::read_to_string(framework::root().join("cluster/Dockerfile")).unwrap();
    let last_stage = file.rsplit("\nFROM ").next().unwrap();
    assert!(last_stage.contains(" ca-certificates "), "{last_stage}");
}

#[test]
fn security_and_settings_are_not_lost_or_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let run = |flags: &str| {
        let args = format!("cluster kubernetes --image x {flags}");
        let done = output(catena().args(args.split(' ')).current_dir(&dir));
        stdout(&done) + &stderr(&done)
    };

    for (flags, settings, expected) in [
        ("--dir open", "", "no TLS and no password"),
        ("--dir open --secure", "", "cannot get it"),
        (
            "--secure --settings s",
            "\u{feff}[settings]\r\nLanguage = 'en'",
            "wrote",
        ),
        ("--settings s", "", "add --secure"),
        ("--secure", "", "repeat --settings"),
        ("--settings s", "settings.gateway.timeuot = '1s'", "timeuot"),
        (
            "--settings s",
            "settings.member.quota-backend-bytes = 'x'",
            "invalid",
        ),
        (
            "--settings s",
            "settings.member.data-dir = '/tmp'",
            "manifests decide",
        ),
        (
            "--settings s",
            "settings.member.root-password-file = ''",
            "manifests decide",
        ),
        (
            "--settings s",
            "settings.backup.dir = '/var/backups'",
            "pod's volume",
        ),
        ("--settings s", "settings.order.ttl = '5s'", "does not run"),
        (
            "--settings s",
            "settings.user.database = 'sqlite:u.db'",
            "would lose",
        ),
        (
            "--settings s",
            "settings.queue.url = 'sqlite:q.db'",
            "would lose",
        ),
        (
            "--settings s",
            "settings.order.shards = ['sqlite:s.db']",
            "would lose",
        ),
    ] {
        fs::write(dir.path().join("s"), settings).unwrap();
        let printed = run(flags);
        assert!(printed.contains(expected), "{flags}, {settings}: {printed}");
    }
}
