//! `etcdctl get`.

use std::ffi::OsString;

use catena_api::etcd::etcdserverpb::kv_client::KvClient;
use catena_client::{
    Error, Kv, Remote, Retry,
    pb::{
        RangeRequest, RangeResponse,
        range_request::{SortOrder, SortTarget},
    },
};

use super::Selection;
use crate::{failure::Failure, flag_values::parse_i64, globals::GlobalFlags, output::Format};

/// Arguments of `get`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct GetCommand {
    /// A key. With RANGE_END, all keys from KEY up to RANGE_END, which is not included
    #[arg(value_name = "KEY [RANGE_END]")]
    keys: Vec<OsString>,

    /// Read the latest data (l), or the data of one member (s)
    #[arg(long, default_value = "l", value_name = "l|s")]
    consistency: String,

    /// Order of the results: ASCEND or DESCEND
    #[arg(long, default_value = "")]
    order: String,

    /// What to sort by: CREATE, KEY, MODIFY, VALUE or VERSION
    #[arg(long, default_value = "")]
    sort_by: String,

    /// Largest number of results; 0 means all
    #[arg(long, default_value = "0", value_parser = parse_i64)]
    limit: i64,

    /// Get all keys that begin with the given one
    #[arg(long)]
    prefix: bool,

    /// Get all keys from the given one on
    #[arg(long)]
    from_key: bool,

    /// Read the keys as they were at this revision
    #[arg(long, default_value = "0", value_parser = parse_i64)]
    rev: i64,

    /// Get keys without their values
    #[arg(long)]
    keys_only: bool,

    /// Get only the number of keys; needs `--write-out=fields`
    #[arg(long)]
    count_only: bool,

    /// Print only values; needs `--write-out=simple`
    #[arg(long)]
    print_value_only: bool,

    /// Omit keys that were created before this revision
    #[arg(long, default_value = "0", value_parser = parse_i64)]
    min_create_rev: i64,

    /// Omit keys that were created after this revision
    #[arg(long, default_value = "0", value_parser = parse_i64)]
    max_create_rev: i64,

    /// Omit keys that were last modified before this revision
    #[arg(long, default_value = "0", value_parser = parse_i64)]
    min_mod_rev: i64,

    /// Omit keys that were last modified after this revision
    #[arg(long, default_value = "0", value_parser = parse_i64)]
    max_mod_rev: i64,

    /// Receive the result in several messages
    #[arg(long)]
    stream: bool,
}

impl GetCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        let request = self.request()?;
        let mut session = globals.connect().await?;
        let response = session
            .request(async |store| match self.stream {
                true => range_stream(store, request.clone()).await,
                false => store.range(request.clone()).await,
            })
            .await?;

        if self.count_only && session.printer.format != Format::Fields {
            return Err(Failure::arguments(
                "--count-only is only for `--write-out=fields`",
            ));
        }
        if self.print_value_only && session.printer.format != Format::Simple {
            return Err(Failure::arguments(
                "print-value-only is only for `--write-out=simple`",
            ));
        }

        session.printer.style.values_only = self.print_value_only;
        session.printer.print(&response)
    }

    /// The request that the arguments describe.
    pub(super) fn request(&self) -> Result<RangeRequest, Failure> {
        let Some(key) = self.keys.first() else {
            return Err(Failure::arguments(
                "get command needs one argument as key and an optional argument as range_end",
            ));
        };

        let selection = Selection::new(self.prefix, self.from_key)?;
        if self.keys_only && self.count_only {
            return Err(Failure::arguments(
                "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
            ));
        }

        let serializable = is_serializable(&self.consistency)?;
        let range_end = self.keys.get(1).map(OsString::as_os_str);
        let (key, range_end) = selection.interval(key, range_end)?;
        let (sort_order, sort_target) = self.sorting()?;

        check_bounds("CreateRev", self.min_create_rev, self.max_create_rev)?;
        check_bounds("ModRev", self.min_mod_rev, self.max_mod_rev)?;
        Ok(RangeRequest {
            key,
            range_end,
            limit: self.limit,
            revision: self.rev.max(0),
            sort_order: sort_order.into(),
            sort_target: sort_target.into(),
            serializable,
            keys_only: self.keys_only,
            count_only: self.count_only,
            min_mod_revision: self.min_mod_rev.max(0),
            max_mod_revision: self.max_mod_rev.max(0),
            min_create_revision: self.min_create_rev.max(0),
            max_create_revision: self.max_create_rev.max(0),
        })
    }

    fn sorting(&self) -> Result<(SortOrder, SortTarget), Failure> {
        let order = match self.order.to_uppercase().as_str() {
            "" => SortOrder::None,
            "ASCEND" => SortOrder::Ascend,
            "DESCEND" => SortOrder::Descend,
            _ => {
                let order = &self.order;
                return Err(Failure::unsupported(format!("bad sort order {order}")));
            }
        };

        let target = match self.sort_by.to_uppercase().as_str() {
            "" | "KEY" => SortTarget::Key,
            "CREATE" => SortTarget::Create,
            "MODIFY" => SortTarget::Mod,
            "VALUE" => SortTarget::Value,
            "VERSION" => SortTarget::Version,
            _ => {
                let target = &self.sort_by;
                return Err(Failure::unsupported(format!("bad sort target {target}")));
            }
        };

        // The store returns keys in this order anyway, and applies the limit early only if no order
        // is requested.
        match (order, target) {
            (SortOrder::Ascend, SortTarget::Key) => Ok((SortOrder::None, target)),
            sorting => Ok(sorting),
        }
    }
}

/// Parses a value of `--consistency`.
pub(crate) fn is_serializable(consistency: &str) -> Result<bool, Failure> {
    match consistency {
        "l" => Ok(false),
        "s" => Ok(true),
        other => Err(Failure::unsupported(format!(
            "unknown consistency flag {other:?}"
        ))),
    }
}

fn check_bounds(name: &str, min: i64, max: i64) -> Result<(), Failure> {
    if max > 0 && min > max {
        return Err(Failure::unsupported(format!(
            "getMin{name}(={min}) > getMax{name}(={max})"
        )));
    }
    Ok(())
}

/// Reads a range with RangeStream, and joins the parts.
async fn range_stream(
    store: &Remote,
    request: RangeRequest,
) -> catena_client::Result<RangeResponse> {
    let mut parts = store
        .call(Retry::Always, request, |channel, request| async move {
            let mut client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
            client.range_stream(request).await
        })
        .await?;

    let mut joined = RangeResponse::default();
    while let Some(part) = parts.message().await.map_err(Error::from)? {
        let part = part.range_response.unwrap_or_default();
        joined.header = part.header.or(joined.header);
        joined.kvs.extend(part.kvs);
        joined.more |= part.more;
        joined.count = joined.count.max(part.count);
    }
    Ok(joined)
}
