//! The results as a table for people and as JSON for comparing runs.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde_json::{Value, json};

use crate::budget::MetadataBudget;
use crate::cells::{Cell, Verb};
use crate::limits::Limits;
use crate::rounds::Results;
use crate::upkeep::Upkeep;

/// The limit of the machine that bounds a cell: its name and the share of it that was reached.
fn share(limits: &Limits, cell: &Cell) -> (&'static str, f64) {
    let streams = cell.concurrency.min(limits.cores) as f64;
    match (cell.verb, cell.size < 1 << 20, cell.concurrency) {
        (Verb::Put, true, 1) => ("fdatasync x1", cell.operations_per_s() / limits.fdatasync_per_s_1),
        (Verb::Put, true, _) => ("fdatasync x16", cell.operations_per_s() / limits.fdatasync_per_s_16),
        // The ETag is an MD5, which one processor makes for one stream.
        (Verb::Put, false, _) | (Verb::PutParts, ..) => {
            let md5 = limits.md5_mib_per_s * streams;
            if md5 < limits.sequential_write_mib_per_s {
                ("MD5", cell.mib_per_s() / md5)
            } else {
                ("sequential write", cell.mib_per_s() / limits.sequential_write_mib_per_s)
            }
        }
        (Verb::Get, true, 1) | (Verb::List | Verb::ListFolders, ..) => {
            ("round trip x1", cell.operations_per_s() / limits.round_trips_per_s_1)
        }
        (Verb::Get | Verb::GetUnderLoad, true, _) => ("round trip x16", cell.operations_per_s() / limits.round_trips_per_s_16),
        (Verb::Get | Verb::GetUnderLoad, false, _) | (Verb::FirstGet | Verb::GetRanges, ..) => {
            ("loopback", cell.mib_per_s() / limits.loopback_mib_per_s)
        }
    }
}

pub(crate) fn table(limits: &Limits, results: &[Results], budget: Option<&MetadataBudget>, upkeep: &[Upkeep]) -> String {
    let mut text = String::from("## The machine\n\n| limit | |\n|---|---|\n");
    for (name, value, unit) in figures(limits) {
        let _ = writeln!(text, "| {name} | {value:.0} {unit} |");
    }
    if let Some(budget) = budget {
        cells_table(&mut text, limits, results);
        memory_lines(&mut text, results, budget);
        processor_table(&mut text, results);
    }
    if !upkeep.is_empty() {
        text.push_str("\n## Upkeep and queries\n\n");
        upkeep.iter().for_each(|upkeep| _ = writeln!(text, "- {upkeep}"));
    }
    text.push_str("\nBodies are incompressible and never repeated; client and server share the processors; payloads are unsigned.\n");
    text
}

fn cells_table(text: &mut String, limits: &Limits, results: &[Results]) {
    let rivals = &results[1..];
    text.push_str(
        "\n## Cells\n\n| cell | op/s | MiB/s | p50 ms | p99 ms | CPU ms/op | processors busy | syncs/op | sent to drives B/B | on drives B/B | of limit |",
    );
    for Results { name, compared_with, .. } in rivals {
        let ours = &results[*compared_with].name;
        let _ = write!(text, " {name} op/s | p50 ms | p99 ms | CPU ms/op | speed, {ours} / its |");
    }
    let _ = writeln!(text, "\n|{}", "---|".repeat(11 + 5 * rivals.len()));
    let optional = |value: Option<f64>| value.map_or("n/a".to_owned(), |value| format!("{value:.2}"));
    let ms = |time: std::time::Duration| time.as_secs_f64() * 1000.0;
    for (index, cell) in results[0].cells.iter().enumerate() {
        let (limit, reached) = share(limits, cell);
        let _ = write!(
            text,
            "| {} | {:.1} | {:.1} | {:.2} | {:.2} | {:.3} | {:.0} % | {} | {} | {} | {:.1} % of {limit} |",
            cell.name(),
            cell.operations_per_s(),
            cell.mib_per_s(),
            ms(cell.p50),
            ms(cell.p99),
            ms(cell.cpu),
            cell.busy * 100.0,
            optional(cell.syncs),
            optional(cell.written),
            optional(cell.on_disk),
            reached * 100.0
        );
        for Results { cells, compared_with, .. } in rivals {
            let its = &cells[index];
            let ratio = results[*compared_with].cells[index].operations_per_s() / its.operations_per_s();
            let _ = write!(
                text,
                " {:.1} | {:.2} | {:.2} | {:.3} | {ratio:.2} |",
                its.operations_per_s(),
                ms(its.p50),
                ms(its.p99),
                ms(its.cpu)
            );
        }
        text.push('\n');
    }
}

fn memory_lines(text: &mut String, results: &[Results], budget: &MetadataBudget) {
    text.push_str("\nResident at the most:");
    for Results { name, resident_peak, .. } in results {
        let _ = write!(text, " {name} {} MiB;", resident_peak >> 20);
    }
    let kind = if budget.is_fixed() { "fixed for all releases" } else { "NOT fixed, so another release may have another" };
    let _ = writeln!(text, "\nKeepstone's budget for metadata: {} MiB in each process, {kind}.", budget.bytes >> 20);
}

/// One row for each cell and store.
fn processor_table(text: &mut String, results: &[Results]) {
    text.push_str("\n## Processor time of the server\n\nUser and system time of all its processes; medians of the rounds.\n\n");
    text.push_str("| cell | store | MiB/s | CPU ms/op | CPU ms/GiB | ours | speed, ours / its | CPU, ours / its | in each round |\n");
    let _ = writeln!(text, "|{}", "---|".repeat(9));
    for index in 0..results[0].cells.len() {
        for (store, Results { name, cells, compared_with, .. }) in results.iter().enumerate() {
            let (its, ours) = (&cells[index], &results[*compared_with].cells[index]);
            let per_gib = its.cpu_ms_per_gib().map_or("n/a".to_owned(), |ms| format!("{ms:.0}"));
            let _ =
                write!(text, "| {} | {name} | {:.1} | {:.3} | {per_gib} |", its.name(), its.mib_per_s(), its.cpu.as_secs_f64() * 1000.0);
            if store == *compared_with {
                text.push_str(" | | | |\n");
                continue;
            }
            let pairs = ours.cpu_by_round.iter().zip(&its.cpu_by_round);
            let rounds: Vec<String> = pairs.map(|(ours, its)| format!("{:.2}", ours.div_duration_f64(*its))).collect();
            let (speed, cpu) = (ours.operations_per_s() / its.operations_per_s(), ours.cpu.div_duration_f64(its.cpu));
            let _ = writeln!(text, " {} | {speed:.2} | {cpu:.2} | {} |", results[*compared_with].name, rounds.join(" "));
        }
    }
}

pub(crate) fn json(
    limits: &Limits,
    results: &[Results],
    budget: Option<&MetadataBudget>,
    garage: Option<&str>,
    upkeep: &[Upkeep],
) -> String {
    let limits_json: serde_json::Map<String, Value> =
        figures(limits).into_iter().map(|(name, value, unit)| (format!("{name} ({unit})"), json!(value))).collect();
    let servers: Vec<Value> = results
        .iter()
        .map(|Results { name, cells, resident_peak, compared_with }| {
            let ours = &results[*compared_with];
            let cells: Vec<Value> = cells.iter().zip(&ours.cells).map(|(cell, ours)| cell_json(limits, cell, ours)).collect();
            json!({ "name": name, "compared_with": ours.name, "resident_peak_bytes": resident_peak, "cells": cells })
        })
        .collect();
    let upkeep: Vec<Value> = upkeep
        .iter()
        .map(|upkeep| json!({ "cell": upkeep.name, "figures": upkeep.figures.iter().copied().collect::<BTreeMap<_, _>>() }))
        .collect();
    let budget = budget.map(|budget| json!({ "bytes": budget.bytes, "is_fixed": budget.is_fixed() }));
    let whole = json!({
        "format": 1, "cores": limits.cores, "limits": limits_json, "garage": garage, "metadata_budget": budget, "servers": servers,
        "upkeep": upkeep,
    });
    serde_json::to_string_pretty(&whole).expect("plain values")
}

fn cell_json(limits: &Limits, cell: &Cell, ours: &Cell) -> Value {
    let by_round: Vec<f64> = cell.cpu_by_round.iter().map(|cpu| cpu.as_secs_f64() * 1000.0).collect();
    let (limit, reached) = share(limits, cell);
    json!({
        "cell": cell.name(), "operations": cell.operations, "seconds": cell.seconds,
        "operations_per_s": cell.operations_per_s(), "mib_per_s": cell.mib_per_s(),
        "p50_ms": cell.p50.as_secs_f64() * 1000.0, "p99_ms": cell.p99.as_secs_f64() * 1000.0,
        "cpu_ms_per_operation": cell.cpu.as_secs_f64() * 1000.0, "syncs_per_operation": cell.syncs,
        "sent_to_drives_per_byte": cell.written, "on_drives_per_byte": cell.on_disk,
        "processors_busy": cell.busy, "limit": limit, "share_of_limit": reached,
        "cpu_ms_per_gib": cell.cpu_ms_per_gib(), "cpu_ms_per_operation_by_round": by_round,
        "cpu_ours_over_its": ours.cpu.div_duration_f64(cell.cpu),
    })
}

fn figures(limits: &Limits) -> Vec<(&'static str, f64, &'static str)> {
    vec![
        ("4 KiB append + fdatasync, 1 writer", limits.fdatasync_per_s_1, "/s"),
        ("4 KiB append + fdatasync, 16 writers", limits.fdatasync_per_s_16, "/s"),
        ("sequential write + fdatasync", limits.sequential_write_mib_per_s, "MiB/s"),
        ("memory copy", limits.memcpy_mib_per_s, "MiB/s"),
        ("MD5, one processor", limits.md5_mib_per_s, "MiB/s"),
        ("SHA-256, one processor", limits.sha256_mib_per_s, "MiB/s"),
        ("4 KiB round trip on loopback, 1 client", limits.round_trips_per_s_1, "/s"),
        ("4 KiB round trip on loopback, 16 clients", limits.round_trips_per_s_16, "/s"),
        ("loopback stream", limits.loopback_mib_per_s, "MiB/s"),
    ]
}
