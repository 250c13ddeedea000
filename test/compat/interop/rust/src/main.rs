//! Tests a cluster with the `etcd-client` crate. Usage: `interop ENDPOINTS` (comma-separated). Prints one JSON object per
//! case. The cases are described in ../README.md.

use std::fmt::Debug;
use std::future::Future;
use std::time::{Duration, Instant};

use etcd_client::{
    Client, Compare, CompareOp, DeleteOptions, EventType, GetOptions, LockOptions, ProclaimOptions, PutOptions,
    ResignOptions, Txn, TxnOp, WatchOptions,
};

type Outcome = Result<(), Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(60);
const TTL_SECONDS: i64 = 30;

#[tokio::main]
async fn main() {
    let endpoints = std::env::args().nth(1).expect("the members' addresses");
    let endpoints: Vec<&str> = endpoints.split(',').collect();
    let client = Client::connect(&endpoints, None).await.expect("a connection");
    run("keys and transactions", keys(client.clone())).await;
    run("watch", watch(client.clone())).await;
    run("leases", leases(client.clone())).await;
    run("lock", lock(client.clone())).await;
    run("election", election(client)).await;
}

async fn run(name: &str, case: impl Future<Output = Outcome>) {
    let start = Instant::now();
    let fault = match tokio::time::timeout(PATIENCE, case).await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(error.to_string()),
        Err(_) => Some("it did not end".to_string()),
    };
    let milliseconds = start.elapsed().as_millis() as u64;
    println!("{}", serde_json::json!({ "case": name, "fault": fault, "milliseconds": milliseconds }));
}

async fn keys(mut client: Client) -> Outcome {
    client.put("rust/key", "one", None).await?;
    let change = Txn::new()
        .when([Compare::value("rust/key", CompareOp::Equal, "one")])
        .and_then([TxnOp::put("rust/key", "two", None)])
        .or_else([TxnOp::get("rust/key", None)]);
    equal(client.txn(change.clone()).await?.succeeded(), true)?;
    equal(client.txn(change).await?.succeeded(), false)?;
    let found = client.get("rust/", Some(GetOptions::new().with_prefix())).await?;
    equal(found.kvs().iter().map(|kv| kv.value()).collect::<Vec<_>>(), vec![b"two"])?;
    let deleted = client.delete("rust/", Some(DeleteOptions::new().with_prefix())).await?;
    equal(deleted.deleted(), 1)
}

async fn watch(mut client: Client) -> Outcome {
    let mut stream = client.watch("rust/watched/", Some(WatchOptions::new().with_prefix().with_prev_key())).await?;
    equal(stream.message().await?.map(|created| created.created()), Some(true))?;
    client.put("rust/watched/a", "v", None).await?;
    client.delete("rust/watched/a", None).await?;
    let mut seen = Vec::new();
    while seen.len() < 2 {
        let response = stream.message().await?.ok_or("the watch ended")?;
        seen.extend(response.events().iter().map(|event| event.event_type()));
    }
    equal(seen, vec![EventType::Put, EventType::Delete])
}

async fn leases(mut client: Client) -> Outcome {
    let lease = client.lease_grant(TTL_SECONDS, None).await?.id();
    client.put("rust/leased", "v", Some(PutOptions::new().with_lease(lease))).await?;
    let (mut keeper, mut answers) = client.lease_keep_alive(lease).await?;
    keeper.keep_alive().await?;
    equal(answers.message().await?.map(|answer| answer.ttl()), Some(TTL_SECONDS))?;
    client.lease_revoke(lease).await?;
    equal(client.get("rust/leased", None).await?.count(), 0)
}

/// A waiter acquires the lock when the holder loses its lease.
async fn lock(mut client: Client) -> Outcome {
    let lease = client.lease_grant(TTL_SECONDS, None).await?.id();
    client.lock("rust/lock", Some(LockOptions::new().with_lease(lease))).await?;
    let mut other = client.clone();
    let waiting = tokio::spawn(async move { other.lock("rust/lock", None).await });
    until_keys(&mut client, "rust/lock/", 2).await?;
    equal(waiting.is_finished(), false)?;
    client.lease_revoke(lease).await?;
    client.unlock(waiting.await??.key()).await?;
    equal(client.get("rust/lock/", Some(GetOptions::new().with_prefix())).await?.count(), 0)
}

async fn election(mut client: Client) -> Outcome {
    let lease = client.lease_grant(TTL_SECONDS, None).await?.id();
    let campaign = client.campaign("rust/election", "one", lease).await?;
    let leader = campaign.leader().ok_or("no leader")?.clone();
    let mut observed = client.observe("rust/election").await?;
    let first = observed.message().await?.ok_or("nothing observed")?;
    equal(first.kv().map(|kv| kv.value().to_vec()), Some(b"one".to_vec()))?;
    client.proclaim("two", Some(ProclaimOptions::new().with_leader(leader.clone()))).await?;
    let second = observed.message().await?.ok_or("nothing more observed")?;
    equal(second.kv().map(|kv| kv.value().to_vec()), Some(b"two".to_vec()))?;
    client.resign(Some(ResignOptions::new().with_leader(leader))).await?;
    match client.leader("rust/election").await {
        Ok(_) => Err("a leader after it resigned".into()),
        Err(error) => equal(error.to_string().contains("election: no leader"), true),
    }
}

async fn until_keys(client: &mut Client, prefix: &str, count: i64) -> Outcome {
    while client.get(prefix, Some(GetOptions::new().with_prefix().with_count_only())).await?.count() != count {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

fn equal<T: PartialEq + Debug>(found: T, expected: T) -> Outcome {
    if found == expected {
        return Ok(());
    }
    Err(format!("{found:?} instead of {expected:?}").into())
}
