//! Django under gunicorn, with boto3 and OpenAI's client in front of it.

use framework::{
    free_port,
    programs::{self, Nginx},
    skip,
};
use serde_json::json;

use crate::fixture::TestGateway;

const PACKAGES: &str = "django==6.1.4 annotated-types==0.9.0 anyio==4.17.0 asgiref==3.14.1 boto3==1.45.15 \
    botocore==1.45.15 gunicorn==27.0.1 h11==0.16.0 httpcore2==2.19.0 httpx2==2.19.0 idna==3.22 jiter==0.21.0 \
    jmespath==1.1.0 openai==3.80.0 pydantic==2.14.4 pydantic-core==2.50.5 python-dateutil==4.0.0 \
    s3transfer==0.19.6 sniffio==1.3.1 sqlparse==0.6.1 truststore==0.10.5 typing-extensions==4.16.0 \
    typing-inspection==0.4.5 tzdata==2026.6 urllib3==2.8.1";

/// G16.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn django_boto3_and_openai_work_as_behind_nginx() {
    let (nginx, python) = match (Nginx::find(), programs::python("counterparts.py", PACKAGES)) {
        (Ok(nginx), Ok(python)) => (nginx, python),
        (Err(missing), _) | (_, Err(missing)) => {
            return skip("Django, boto3 and OpenAI's client", &missing).unwrap();
        }
    };
    let address = format!("127.0.0.1:{}", free_port());
    let django = python.spawn(&["serve", &address]).unwrap();
    django.wait_for_output("Booting worker").await.unwrap();

    // The signatures of S3 cover the host.
    let settings = format!(
        "location / {{ proxy_pass http://{address}; proxy_http_version 1.1; proxy_set_header Host $http_host; }}"
    );
    let nginx = Nginx::start(&nginx, &settings).await.unwrap();
    let gateway = TestGateway::start().await;
    gateway.set_routes(
        json!([{"path": "/{*rest}", "url": format!("http://{address}"), "preserve-host": true}]),
    );

    // The gateway runs in the other threads.
    let proxies = [nginx.address(), gateway.address()].map(|proxy| proxy.to_string());
    let checked = python
        .run(&["check", &proxies[0], &proxies[1]])
        .unwrap()
        .ok();
    let (_code, log) = django.interrupt().await.unwrap();
    checked.unwrap_or_else(|error| panic!("{error:#}\n{log}"));
}
