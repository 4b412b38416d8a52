//! Where `catena backup` finds the credentials of a bucket. One mock on loopback stands in for S3, for
//! STS and for the metadata service.

use std::{fs, path::Path};

use axum::{
    Router,
    http::{HeaderMap, StatusCode, Uri},
};
use tokio::{net::TcpListener, process::Command};

const ROLE: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult>\
    <Credentials><AccessKeyId>ROLE</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
    <SessionToken>t</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration></Credentials>\
    </AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";

const INSTANCE: &str = r#"{"Code": "Success", "AccessKeyId": "INSTANCE", "SecretAccessKey": "s",
    "Token": "t", "Expiration": "2099-01-01T00:00:00Z"}"#;

/// The bucket answers with the header `Authorization`, which the command repeats in its error.
async fn answer(uri: Uri, headers: HeaderMap) -> (StatusCode, String) {
    let body = match uri.path() {
        "/backups/" => headers["authorization"].to_str().unwrap(),
        "/" => ROLE,
        path if path.ends_with("/name") => INSTANCE,
        _ => "name",
    };
    (StatusCode::OK, body.to_owned())
}

async fn error_of_list(home: &Path, mock: &str, url: &str, variables: &[(&str, &str)]) -> String {
    let output = Command::new(framework::catena_binary())
        .args(["backup", "ls", "--bucket", url])
        .current_dir(home)
        .env_clear()
        .env("HOME", home)
        .env("AWS_ENDPOINT_URL", mock)
        .env("AWS_ENDPOINT_URL_STS", mock)
        .env("AWS_EC2_METADATA_SERVICE_ENDPOINT", mock)
        .envs(variables.iter().copied())
        .output();
    String::from_utf8(output.await.unwrap().stderr).unwrap()
}

#[tokio::test]
async fn credentials_come_from_the_url_the_environment_a_file_or_a_role() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mock = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());

    let home = tempfile::tempdir().unwrap();
    let profile = "\u{feff}[shop]\r\naws_access_key_id = FILE\r\naws_secret_access_key = s\r\n";
    fs::create_dir(home.path().join(".aws")).unwrap();
    fs::write(home.path().join(".aws/credentials"), profile).unwrap();
    fs::write(home.path().join("token"), "token").unwrap();

    let keys = [
        ("AWS_ACCESS_KEY_ID", "VARIABLE\n"),
        ("AWS_SECRET_ACCESS_KEY", "s"),
    ];
    let role = |file| {
        [
            ("AWS_ACCESS_KEY_ID", ""),
            ("AWS_ROLE_ARN", "arn:aws:iam::1:role/a"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", file),
        ]
    };
    for (url, variables, expected) in [
        ("s3://URL:a/b+c@backups", &keys[..], "Credential=URL/"),
        ("s3://backups", &keys, "Credential=VARIABLE/"),
        (
            "s3://backups",
            &[("AWS_PROFILE", "shop")],
            "Credential=FILE/",
        ),
        ("s3://backups", &role("token"), "Credential=ROLE/"),
        (
            "s3://backups?instance-role=true",
            &role("typo"),
            "cannot read typo",
        ),
        (
            "s3://backups?instance-role=true",
            &[("AWS_PROFILE", "typo")],
            "typo",
        ),
        (
            "s3://backups?instance-role=true",
            &[],
            "Credential=INSTANCE/",
        ),
        ("s3://backups", &[], "add instance-role=true"),
    ] {
        let error = error_of_list(home.path(), &mock, url, variables).await;
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn doctor_finds_a_bucket_without_a_key() {
    let directory = tempfile::tempdir().unwrap();
    let flags = [
        "--backup-interval=1h",
        "--backup-bucket=s3://backups",
        "--endpoints=127.0.0.1:1",
    ];
    let mut doctor = crate::catena();
    doctor
        .current_dir(&directory)
        .args(["doctor", "backup"])
        .args(flags);
    let printed = crate::stdout(&crate::output(&mut doctor));
    assert!(printed.contains("the bucket gets no backups"), "{printed}");
}
