//! A service with Nacos' client for Rust. tests/services/nacos/program.rs describes its arguments and commands.

use std::{
    error::Error,
    io::{Write, read_to_string, stdin},
    net::{TcpListener, TcpStream},
    sync::Arc,
};

use nacos_sdk::api::{
    config::{ConfigChangeListener, ConfigResponse, ConfigService, ConfigServiceBuilder},
    error::Error::ConfigNotFound,
    naming::{NamingService, NamingServiceBuilder, ServiceInstance},
    props::ClientProps,
};

struct Printer;

impl ConfigChangeListener for Printer {
    fn notify(&self, document: ConfigResponse) {
        println!("> changed {}", document.content());
    }
}

async fn execute(
    config: &ConfigService,
    naming: &NamingService,
    own: ServiceInstance,
    line: &str,
) -> Result<String, Box<dyn Error>> {
    let mut words = line.splitn(4, ' ');
    let [command, group, name, content] =
        [(); 4].map(|()| words.next().unwrap_or_default().to_owned());

    let done = |()| "true".to_owned();
    Ok(match command.as_str() {
        "get" => match config.get_config(name, group).await {
            Err(ConfigNotFound(_)) => String::new(),
            document => document?.content().clone(),
        },
        "publish" => config
            .publish_config(name, group, content, None)
            .await?
            .to_string(),
        "cas" => {
            let (md5, content) = content.split_once(' ').ok_or("no digest")?;
            let published =
                config.publish_config_cas(name, group, content.into(), None, md5.into());
            published.await.unwrap_or(false).to_string()
        }
        "remove" => config.remove_config(name, group).await?.to_string(),
        "watch" => config
            .add_listener(name, group, Arc::new(Printer))
            .await
            .map(done)?,
        "register" => naming
            .register_instance(name, Some(group), own)
            .await
            .map(done)?,
        "deregister" => naming
            .deregister_instance(name, Some(group), own)
            .await
            .map(done)?,
        "count" => naming
            .select_instances(name, Some(group), Vec::new(), true, true)
            .await?
            .len()
            .to_string(),
        "services" => naming
            .get_service_list(1, 100, Some(group))
            .await?
            .0
            .join(","),
        "call" => {
            let instance = naming
                .select_one_healthy_instance(name, Some(group), Vec::new(), true)
                .await?;
            read_to_string(TcpStream::connect(instance.ip_and_port())?)?
        }
        _ => return Err(command.into()),
    })
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let [addresses, namespace, user, password, dir] =
        [1, 2, 3, 4, 5].map(|index| std::env::args().nth(index).unwrap_or_default());
    let settings = ClientProps::new()
        .server_addr(addresses)
        .namespace(namespace)
        .auth_username(user)
        .auth_password(password)
        .cache_dir(dir);
    let config = ConfigServiceBuilder::new(settings.clone())
        .enable_auth_plugin_http()
        .build()
        .await?;

    let naming = NamingServiceBuilder::new(settings)
        .enable_auth_plugin_http()
        .build()
        .await?;

    // Only programs of this kind call it, so it needs no HTTP.
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let own = ServiceInstance {
        ip: "127.0.0.1".into(),
        port: listener.local_addr()?.port().into(),
        ..ServiceInstance::default()
    };

    std::thread::spawn(move || {
        listener
            .incoming()
            .try_for_each(|stream| stream?.write_all(b"rust"))
    });

    for line in stdin().lines() {
        match execute(&config, &naming, own.clone(), &line?).await {
            Ok(result) => println!("> {result}"),
            Err(error) => println!("> error: {error}"),
        }
    }
    Ok(())
}
