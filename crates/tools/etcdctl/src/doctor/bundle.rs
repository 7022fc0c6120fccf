//! The file for a bug report. It names members and files, but no key, prefix or caller.

use cli::exit::Exit;
use cli::io_error_reason;
use client::methods;
use futures_util::future::join_all;
use prost::Message;
use proto::calls::Method;
use proto::etcdserverpb::StatusRequest;
use proto::quoratepb::DiagnoseResponse;
use serde_json::{Value, json};

use super::endpoint::{Answer, metrics_page};
use super::survey::Survey;
use crate::context::Context;

pub async fn write(ctx: &Context, survey: Survey, path: &str) -> Result<(), Exit> {
    let Survey { mut facts, answers, .. } = survey;
    diagnosis::facts::remove_names(&mut facts);
    let diagnosis = diagnosis::to_json(&diagnosis::diagnose(&facts));
    let response = DiagnoseResponse { facts: Some(facts), ..DiagnoseResponse::default() };
    let document = json!({
        "time": ctl_common::archive::now().to_string(),
        "etcdctl": buildinfo::line().trim(),
        "diagnosis": diagnosis,
        "cluster": as_json(Method::Diagnose, &response)["facts"],
        "endpoints": join_all(answers.iter().map(|(endpoint, answer)| of_endpoint(ctx, endpoint, answer))).await,
    });
    let written = std::fs::write(path, format!("{document:#}\n"));
    written
        .map_err(|error| Exit::error(format!("cannot write {}: {}", gotext::quote(path), io_error_reason(&error))))?;
    cli::errln!("Wrote {path}. It names members, addresses and files, but no keys, values or secrets.");
    Ok(())
}

async fn of_endpoint(ctx: &Context, endpoint: &str, answer: &Answer) -> Value {
    let client = answer.client.until(Some(ctx.deadline()));
    let (status, page) = tokio::join!(client.call(&methods::STATUS, StatusRequest {}), metrics_page(ctx, endpoint));
    let is_kept = |line: &&str| !line.starts_with('#') && !line.contains("prefix=\"") && !line.contains("caller=\"");
    json!({
        "endpoint": endpoint,
        "status": status.map_or_else(|error| json!({"error": error.to_string()}), |status| as_json(Method::Status, &status)),
        "metrics": page.map_or_else(|error| json!({"error": error}), |page| page.lines().filter(is_kept).collect()),
    })
}

/// As the JSON gateway would send it.
fn as_json(method: Method, response: &impl Message) -> Value {
    let (mut text, table) = (Vec::new(), protojson::table::Method::all().find(|row| row.rpc == method.path()));
    let done = table.map(|row| {
        protojson::to_json(row.response(), &response.encode_to_vec(), protojson::Escape::Minimal, &mut text)
    });
    done.and_then(Result::ok).and_then(|()| serde_json::from_slice(&text).ok()).unwrap_or_default()
}
