//! Mirrors, their tables and their findings as text.

use levada_api::{FindingSeverity, Mirror, MirrorCopy, MirrorFinding, MirrorStatus, MirrorTable, MirrorTableState};

use crate::output::{counted, note, table, time_text};

/// A statement gets lines of its own, so that a user can copy it.
pub(crate) fn note_findings(findings: &[MirrorFinding]) {
    for MirrorFinding { severity, detail, statement } in findings {
        let word = match severity {
            FindingSeverity::Error => "problem",
            FindingSeverity::Warning => "warning",
        };
        note(format!("{word}: {detail}"));
        for line in statement.as_deref().unwrap_or_default().lines() {
            note(format!("    {line}"));
        }
    }
}

pub(crate) fn has_error(status: &MirrorStatus) -> bool {
    status.findings.iter().any(|finding| finding.severity == FindingSeverity::Error)
}

/// The findings of the check, and the warnings of the tables that these do not have.
pub(crate) fn all_findings(status: &MirrorStatus) -> Vec<MirrorFinding> {
    let mut findings = status.findings.clone();
    for warning in status.tables.iter().flat_map(|table| &table.warnings) {
        if !findings.iter().any(|finding| finding.detail == *warning) {
            let detail = warning.clone();
            findings.push(MirrorFinding { severity: FindingSeverity::Warning, detail, statement: None });
        }
    }
    findings
}

pub(super) fn list(mirrors: &[Mirror]) -> String {
    let rows = mirrors.iter().map(|Mirror { name, document, status, .. }| {
        let ready = status.tables.iter().filter(|table| table.state == MirrorTableState::Ready).count();
        [
            name.clone(),
            status.state.as_str().to_owned(),
            format!("{ready} of {}", status.tables.len()),
            lag(status),
            held_wal(status),
            document.url.0.clone(),
        ]
    });
    table(["MIRROR", "STATE", "TABLES READY", "LAG", "HELD WAL", "DATABASE"], rows)
}

pub(super) fn description(mirror: &Mirror) -> String {
    let Mirror { document, status, .. } = mirror;
    let password = match (mirror.needs_password, mirror.has_password) {
        (true, _) => "needed again after a restore",
        (false, true) => "stored",
        (false, false) => "none",
    };
    let fields = [
        ("state", Some(status.state.as_str().to_owned())),
        ("reason", status.reason.clone()),
        ("lag", Some(lag(status))),
        ("held WAL", Some(held_wal(status))),
        ("slot", status.slot.clone()),
        ("position", status.position.clone()),
        ("copy", status.copy.as_ref().map(|copy| copy_text(status, copy))),
        ("url", Some(document.url.0.clone())),
        ("password", Some(password.to_owned())),
        ("publication", document.publication.clone()),
        ("prefix", document.prefix.clone()),
        ("ca", document.ca.as_ref().map(|pem| counted(pem.matches("BEGIN CERTIFICATE").count() as u64, "certificate"))),
        ("owner", Some(mirror.owner.clone())),
        ("node", status.node.map(|node| node.to_string())),
    ];
    let rows = fields.into_iter().filter_map(|(field, value)| Some([field.to_owned(), value?]));
    format!("{}\n\n{}", table(["FIELD", "VALUE"], rows), tables(&status.tables))
}

pub(super) fn tables(tables: &[MirrorTable]) -> String {
    let rows = tables.iter().map(|table| {
        let [rows, differences] =
            [table.copied_rows, table.differences].map(|count| count.map_or("-".to_owned(), |count| count.to_string()));
        let state = match &table.reason {
            Some(reason) => format!("{}: {reason}", table.state.as_str()),
            None => table.state.as_str().to_owned(),
        };
        [table.name.clone(), table.source.clone(), rows, differences, state]
    });
    table(["TABLE", "SOURCE", "COPIED ROWS", "DIFFERENCES", "STATE"], rows)
}

/// One line about the running copy; none if no copy runs.
pub(super) fn progress(status: &MirrorStatus) -> Option<String> {
    let copy = status.copy.as_ref().filter(|copy| copy.ended_at.is_none())?;
    let table = status.tables.iter().find(|table| table.state == MirrorTableState::Copying);
    let name = table.map(|table| format!(" {}", table.name)).unwrap_or_default();
    // The estimate is from the database's statistics, and can be too low.
    let rows = match copy.estimated_rows {
        Some(all) if all > copy.rows => format!("{} of about {all} rows ({}%)", copy.rows, copy.rows * 100 / all),
        _ => counted(copy.rows, "row"),
    };
    Some(format!("copying{name}: {rows}, {} of {} done", copy.tables_done, counted(copy.tables.into(), "table")))
}

fn copy_text(status: &MirrorStatus, copy: &MirrorCopy) -> String {
    let differences = counted(copy.differences, "difference");
    let state = match copy.ended_at {
        Some(end) => format!("ended at {} with {differences} in {}", time_text(end), counted(copy.rows, "row")),
        None => progress(status).unwrap_or_default(),
    };
    format!("{state}; cause: {}", copy.cause)
}

fn lag(status: &MirrorStatus) -> String {
    status.lag_ms.map_or("-".to_owned(), |ms| format!("{}.{} s", ms / 1000, ms % 1000 / 100))
}

fn held_wal(status: &MirrorStatus) -> String {
    match status.held_wal_bytes {
        None => "-".to_owned(),
        Some(bytes) if bytes < 10 << 20 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        Some(bytes) => format!("{} MiB", bytes >> 20),
    }
}
