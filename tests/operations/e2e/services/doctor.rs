//! `catena doctor` on a healthy machine and store, and with one fault at a time.

use anyhow::{Result, ensure};
use framework::{Target, Tool, ToolOutput, free_port, programs::MissingProgram, skip, wait_until};
use tempfile::TempDir;

use super::process::{STEP_TIMEOUT, Service, catena};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(each_fault_is_reported_with_its_remedy).catena_only(),
    case!(slow_disk_is_reported).catena_only(),
    case!(clock_offset_is_reported).catena_only(),
    case!(running_services_are_no_failure).catena_only(),
    case!(store_near_its_quota_is_reported).fresh(&["--quota-backend-bytes=16777216"]),
    case!(lost_quorum_is_reported).members(3).fresh(&[]),
];

/// Arguments with which every check passes.
fn healthy_args(f: &Fixture<'_>, dir: &TempDir) -> [String; 6] {
    let database = dir.path().join("users.db");
    [
        "doctor".to_owned(),
        format!("--user-listen=127.0.0.1:{}", free_port()),
        "--gateway-listen=127.0.0.1:0".to_owned(),
        "--chat-listen=127.0.0.1:0".to_owned(),
        format!("--user-database=sqlite:{}", database.display()),
        format!("--endpoints={}", f.cluster.endpoints()),
    ]
}

/// The line of the output about `check`, and the line after it, which says what to do.
fn find_check<'a>(output: &'a str, check: &str) -> Option<(&'a str, &'a str)> {
    let mut lines = output.lines();
    let found = lines.find(|line| line.split_whitespace().nth(1) == Some(check))?;
    Some((found, lines.next().unwrap_or_default()))
}

async fn each_fault_is_reported_with_its_remedy(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let healthy_args = healthy_args(f, &dir);
    let healthy_args: Vec<_> = healthy_args.iter().map(String::as_str).collect();
    let output = catena()?.run(&healthy_args)?.ok()?;
    for check in [
        "configuration",
        "port",
        "file limit",
        "disk",
        "store",
        "quorum",
        "clock",
    ] {
        ensure!(output.contains(check), "{check}: {output}");
    }
    ensure!(!output.contains("FAIL"), "{output}");
    ensure!(!output.contains(":0 is free"), "{output}");

    let taken = std::net::TcpListener::bind("127.0.0.1:0")?;
    let listen = format!("--user-listen={}", taken.local_addr()?);
    let unreachable = format!("--endpoints=http://127.0.0.1:{}", free_port());
    for (fault, remedy) in [
        (listen.as_str(), "ss -ltnp"),
        (unreachable.as_str(), "start the member there"),
        ("--user-ttl=0s", "config explain"),
        (
            "--user-database=sqlite:/proc/none/users.db",
            "set a writable directory",
        ),
    ] {
        let mut args = healthy_args.clone();
        args.retain(|arg| arg.split('=').next() != fault.split('=').next());
        args.push(fault);
        let output = catena()?.run(&args)?.err()?;
        ensure!(
            output.contains("FAIL") && output.contains(remedy),
            "{fault}: {output}"
        );
    }
    let program = Target::Catena.program()?;
    let line = format!(
        "ulimit -n 256; exec {} {}",
        program.display(),
        healthy_args.join(" ")
    );
    let output = Tool::new("/bin/sh".into()).run(&["-c", &line])?.ok()?;
    ensure!(
        output.contains("256 open files") && output.contains("LimitNOFILE"),
        "{output}"
    );
    Ok(())
}

/// Runs `catena doctor` under another program that injects a fault; returns `None` if that program
/// is not installed.
fn run_doctor_under(
    program: &str,
    args: &[&str],
    healthy_args: &[String],
) -> Result<Option<ToolOutput>> {
    let catena = Target::Catena.program()?.display().to_string();
    let args = args.iter().map(|arg| (*arg).to_owned());
    let args: Vec<_> = args
        .chain([catena])
        .chain(healthy_args.iter().cloned())
        .collect();
    match Tool::new(program.into()).run(&args) {
        Ok(finished) => Ok(Some(finished)),
        Err(error) => {
            let missing = MissingProgram::new(program, format!("{error:#}"));
            skip("a fault for `catena doctor`", &missing)?;
            Ok(None)
        }
    }
}

async fn slow_disk_is_reported(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let trace = dir.path().join("trace").display().to_string();
    let slow = "inject=fsync,fdatasync:delay_exit=30000";
    let args = [
        "-f",
        "-o",
        &trace,
        "-e",
        "trace=fsync,fdatasync",
        "-e",
        slow,
    ];

    let Some(finished) = run_doctor_under("strace", &args, &healthy_args(f, &dir))? else {
        return Ok(());
    };

    let output = finished.ok()?;
    let Some((line, remedy)) = find_check(&output, "disk") else {
        anyhow::bail!("no disk in {output}");
    };

    let millis = line.split_once("fsync p99 ").map(|(_, rest)| rest);
    let millis = millis.and_then(|rest| rest.split(' ').next()?.parse::<f64>().ok());
    ensure!(
        line.starts_with("warn") && millis.is_some_and(|millis| millis >= 30.0),
        "{output}"
    );
    ensure!(remedy.contains("local SSD"), "{output}");
    Ok(())
}

async fn clock_offset_is_reported(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let Some(finished) = run_doctor_under("faketime", &["-f", "+1h"], &healthy_args(f, &dir))?
    else {
        return Ok(());
    };

    let output = finished.ok()?;
    let found = find_check(&output, "clock");
    let is_reported = found.is_some_and(|(line, remedy)| {
        let offset_secs = line
            .split(" are ")
            .nth(1)
            .and_then(|rest| rest.split(' ').next());
        let offset_secs = offset_secs.and_then(|secs| secs.parse::<u64>().ok());
        line.starts_with("warn")
            && offset_secs.is_some_and(|secs| (3590..3610).contains(&secs))
            && remedy.contains("timedatectl")
    });
    ensure!(is_reported, "{output}");
    Ok(())
}

async fn lost_quorum_is_reported(f: &mut Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let healthy_args = healthy_args(f, &dir);
    let output = catena()?.run(&healthy_args)?.ok()?;
    ensure!(
        output.contains("serves linearizable reads; 3 of 3 members answer"),
        "{output}"
    );

    for member in &mut f.cluster.members[..2] {
        member.kill()?;
    }

    let output = catena()?.run(&healthy_args)?.err()?;
    ensure!(
        output.matches("start the member there").count() == 2,
        "{output}"
    );

    let found = find_check(&output, "quorum");
    let lost = found.is_some_and(|(line, remedy)| {
        line.starts_with("FAIL")
            && line.contains("1 of 3 members answer")
            && remedy.contains("otherwise start their members")
    });
    ensure!(lost, "{output}");
    Ok(())
}

async fn running_services_are_no_failure(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let chat = Service::start(
        "chat",
        &f.cluster.endpoints(),
        dir.path(),
        &["--chat-listen=127.0.0.1:0"],
    )
    .await?;
    chat.wait_ready().await?;
    let mut args = healthy_args(f, &dir).to_vec();
    args.push(format!("--chat-listen={}", chat.address));

    let output = catena()?.run(&args)?.ok()?;
    ensure!(
        output.contains("is in use by a service that is ready"),
        "{output}"
    );

    // A user who names a service wants to start it.
    args.push("chat".to_owned());
    let output = catena()?.run(&args)?.err()?;
    ensure!(output.contains("ss -ltnp"), "{output}");
    chat.running.terminate().await?;
    Ok(())
}

async fn store_near_its_quota_is_reported(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (args, doctor) = (healthy_args(f, &dir), catena()?);
    let quota = || -> Result<String> {
        let output = doctor.run(&args)?.ok()?;
        let found = find_check(&output, "quota");
        Ok(found.map_or(output.clone(), |(line, remedy)| format!("{line}\n{remedy}")))
    };
    let found = quota()?;
    ensure!(
        found.starts_with("ok") && found.contains("of 16 MiB"),
        "{found}"
    );

    let value = "x".repeat(100_000);
    let filled = wait_until("the doctor warns", STEP_TIMEOUT, async || {
        let written = (0..4).try_for_each(|_| f.ok(&["put", "key", &value]).map(drop));
        match written.and_then(|()| quota()) {
            Ok(found) if found.starts_with("ok") => None,
            found => Some(found),
        }
    });

    let found = filled.await??;
    ensure!(
        found.starts_with("warn") && found.contains("--auto-compaction-retention"),
        "{found}"
    );
    Ok(())
}
