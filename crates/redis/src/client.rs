//! [`Redis`]: a connection to a Redis server.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use redis::{
    Client, FromRedisValue, IntoConnectionInfo, RedisResult,
    aio::{ConnectionManager, ConnectionManagerConfig},
    io::tcp::TcpSettings,
};
use tokio::time::{Instant, timeout};

use crate::{RedisUrl, UrlError, availability::Availability};

/// Time limit of a call that delays a request.
const CALL_TIMEOUT: Duration = Duration::from_millis(20);

/// Time limit of a call that delays no request, and for connecting.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(1);

/// The time after which a connection is closed if the server does not acknowledge the sent data.
#[cfg(target_os = "linux")]
const ACKNOWLEDGE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection to a Redis server. It connects again when the connection is lost. Clones share it.
#[derive(Clone)]
pub struct Redis {
    client: Client,
    connection: Arc<Mutex<ConnectionManager>>,
    availability: Arc<Availability>,
}

/// A Lua script.
#[derive(Clone, Debug)]
pub struct Script(redis::Script);

impl Script {
    /// Prepares a script for [`Redis::run`].
    pub fn new(code: &str) -> Self {
        Self(redis::Script::new(code))
    }
}

impl Redis {
    /// Begins to connect to the server at this URL. Does not wait for the connection. Must be
    /// called within a tokio runtime.
    pub fn connect(url: &RedisUrl) -> Result<Self, UrlError> {
        let client = client(url)?;
        let availability = Availability::new(client.get_connection_info().addr().to_string());
        let connection = connection_manager(client.clone());
        let connection = connection.map_err(|_invalid| UrlError::Invalid)?;
        let redis = Self {
            client,
            connection: Arc::new(Mutex::new(connection)),
            availability: Arc::new(availability),
        };

        // The first call opens the connection, so that no request has to wait for that.
        let first = redis.clone();
        tokio::spawn(async move {
            let mut connection = first.connection();
            let ping = redis::cmd("PING");
            let ping = ping.query_async::<String>(&mut connection);
            first.call(BACKGROUND_TIMEOUT, ping).await
        });
        Ok(redis)
    }

    /// Runs a script that returns integers. `None` if Redis does not answer.
    pub async fn run(
        &self,
        script: &Script,
        keys: &[String],
        arguments: &[String],
    ) -> Option<Vec<i64>> {
        let mut invocation = script.0.prepare_invoke();
        for key in keys {
            invocation.key(key);
        }
        for argument in arguments {
            invocation.arg(argument);
        }
        let mut connection = self.connection();
        self.call(CALL_TIMEOUT, invocation.invoke_async(&mut connection))
            .await
    }

    /// Reads a value. `None` if there is none, or if Redis does not answer.
    pub async fn get(&self, key: &str) -> Option<Vec<u8>> {
        let mut connection = self.connection();
        let mut get = redis::cmd("GET");
        let get = get.arg(key).query_async(&mut connection);
        self.call::<Option<_>>(CALL_TIMEOUT, get).await?
    }

    /// Writes a value, which Redis deletes after `ttl`. Does nothing if Redis does not answer. This
    /// can take a second, so requests must not wait for it.
    pub async fn set(&self, key: &str, value: &[u8], ttl: Duration) {
        let mut connection = self.connection();
        let mut set = redis::cmd("SET");
        let set = set
            .arg(key)
            .arg(value)
            .arg("PX")
            .arg(ttl.as_millis() as u64);
        let set = set.query_async(&mut connection);
        self.call::<()>(BACKGROUND_TIMEOUT, set).await;
    }

    /// Why the server cannot be used now, if it cannot. This can take a second.
    pub async fn problem(&self) -> Option<String> {
        let mut connection = self.connection();
        let ping = redis::cmd("PING");
        match timeout(
            BACKGROUND_TIMEOUT,
            ping.query_async::<String>(&mut connection),
        )
        .await
        {
            Ok(Ok(_pong)) => None,
            Ok(Err(error)) => {
                self.reset_connection();
                Some(error.to_string())
            }
            Err(_late) => Some("no answer within the time limit".to_owned()),
        }
    }

    fn connection(&self) -> ConnectionManager {
        let connection = self.connection.lock();
        connection.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes the next call connect again.
    fn reset_connection(&self) {
        if let Ok(new) = connection_manager(self.client.clone()) {
            let connection = self.connection.lock();
            *connection.unwrap_or_else(PoisonError::into_inner) = new;
        }
    }

    async fn call<T: FromRedisValue>(
        &self,
        limit: Duration,
        call: impl Future<Output = RedisResult<T>>,
    ) -> Option<T> {
        if !self.availability.permits_call() {
            return None;
        }

        let started = Instant::now();
        match timeout(limit, call).await {
            Ok(Ok(value)) => {
                // A call in the background can succeed while Redis is too slow for clients.
                if started.elapsed() <= CALL_TIMEOUT {
                    self.availability.on_success();
                }
                Some(value)
            }
            Ok(Err(error)) => {
                // The manager replaces a lost connection. But if the server has refused the password,
                // the manager would return the same error forever.
                if !error.is_io_error() {
                    self.reset_connection();
                }
                self.availability.on_failure(&error.to_string());
                None
            }
            Err(_late) => {
                self.availability
                    .on_failure("no answer within the time limit");
                None
            }
        }
    }
}

impl fmt::Debug for Redis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redis").finish_non_exhaustive()
    }
}

/// A manager that connects with the first call.
fn connection_manager(client: Client) -> RedisResult<ConnectionManager> {
    // Each call after a failure begins a new attempt.
    let config = ConnectionManagerConfig::new()
        .set_number_of_retries(0)
        .set_connection_timeout(Some(BACKGROUND_TIMEOUT));
    ConnectionManager::new_lazy_with_config(client, config)
}

/// Checks the form of a URL. Does not connect.
pub(crate) fn check(url: &RedisUrl) -> Result<(), UrlError> {
    client(url).map(drop)
}

/// A client for a URL. It does not connect yet.
fn client(url: &RedisUrl) -> Result<Client, UrlError> {
    let url = url.expose();
    if !url.starts_with("redis://") && !url.starts_with("rediss://") {
        return Err(UrlError::Invalid);
    }
    let info = url.into_connection_info();
    let info = info.map_err(|_invalid| UrlError::Invalid)?;
    let tcp = TcpSettings::default().set_nodelay(true);
    #[cfg(target_os = "linux")]
    let tcp = tcp.set_user_timeout(ACKNOWLEDGE_TIMEOUT);
    Client::open(info.set_tcp_settings(tcp)).map_err(|_invalid| UrlError::Invalid)
}

#[cfg(test)]
mod tests {
    use std::iter;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
        time::sleep,
    };

    use super::*;

    #[test]
    fn only_urls_of_servers_are_accepted() {
        for (url, is_valid) in [
            ("redis://localhost", true),
            ("redis://:secret@localhost:6380/1", true),
            ("rediss://user:secret@redis.example.com", true),
            ("redis://:ab%2Fcd+ef=@localhost", true),
            ("redis://:ab/cd+ef=@localhost", false),
            ("localhost:6379", false),
            ("redis://", false),
            ("redis://localhost/users", false),
            ("unix:///run/redis", false),
            ("", false),
        ] {
            let checked = RedisUrl::from(url.to_owned()).check();
            assert_eq!(checked.is_ok(), is_valid, "{url}");
        }
    }

    #[tokio::test]
    async fn debug_output_has_no_password() {
        let url = RedisUrl::from("redis://:secret@127.0.0.1:1".to_owned());
        let text = format!("{url:?} {:?}", Redis::connect(&url));
        assert!(!text.contains("secret"), "{text}");
    }

    #[tokio::test]
    async fn a_refused_password_is_sent_again() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();

        // Only the first connection is refused.
        let replies = iter::once("-ERR refused\r\n").chain(iter::repeat("+OK\r\n"));
        tokio::spawn(async move {
            for reply in replies {
                let (mut stream, _peer) = listener.accept().await.unwrap();
                tokio::spawn(async move {
                    let mut bytes = [0; 1024];
                    while let Ok(length @ 1..) = stream.read(&mut bytes).await {
                        // Each command begins with an asterisk.
                        let commands = bytes[..length].iter().filter(|byte| **byte == b'*');
                        let text = reply.repeat(commands.count());
                        let _closed = stream.write_all(text.as_bytes()).await;
                    }
                });
            }
        });

        let url = RedisUrl::from(format!("redis://:secret@{address}"));
        let client = Redis::connect(&url).unwrap();
        let accepted = async {
            loop {
                let mut connection = client.connection();
                let ping = redis::cmd("PING");
                let ping = ping.query_async::<()>(&mut connection);
                if client.call(BACKGROUND_TIMEOUT, ping).await.is_some() {
                    break;
                }
                sleep(Duration::from_millis(50)).await;
            }
        };

        let accepted = timeout(Duration::from_secs(60), accepted).await;
        accepted.expect("the client does not connect again");
    }
}
