//! The loads of a chat, of a store of documents, of a tracker of issues and of a board of cards. Each asks whether a
//! version costs only what it shows.

use levada_model::Timestamp;

use super::Size;
use super::loads::{Load, Table, compare};

/// The number of customers with an open page.
const CUSTOMERS: u64 = 50;
const USERS: u64 = 1_000;
const ROOMS_OF_TEAM: u64 = 5;
/// The time of the first message: the start of 2026.
const START_MS: i64 = 1_767_225_600_000;
const MESSAGES_INDEX: &str = "CREATE INDEX ON messages (room, at DESC, id DESC)";
/// Each count of documents is over so many rows.
const DOCUMENTS_OF_VALUE: u64 = 100;
const BOARDS: u64 = 10;
/// The other cards of a board are done.
const OPEN_CARDS: u64 = 20;

pub(super) fn last_messages(size: Size) {
    const LAST: &str = "SELECT m.id, m.body, u.name FROM messages m JOIN users u ON u.id = m.author \
        WHERE m.room = ? ORDER BY m.at DESC, m.id DESC LIMIT 50";
    let customers = size.of(CUSTOMERS);
    let loads = [20_000, 2_000].map(|history| {
        let users = Table {
            name: "users",
            columns: "name STRING".to_owned(),
            rows: USERS,
            customers,
            row: Box::new(|id, _| format!(r#""name":"user {id}""#)),
        };
        Load {
            tables: vec![users, messages(customers, history, 1)],
            update: None,
            indexes: MESSAGES_INDEX.to_owned(),
            customers,
            viewers: 1,
            queries: vec![LAST.to_owned()],
        }
    });
    compare("the last 50 of a room's 20,000 messages, with their authors", "2,000 messages", &loads, size);
}

pub(super) fn team(size: Size) {
    const LAST: &str = "SELECT id, body FROM messages WHERE room IN (SELECT room FROM members WHERE member = ?) \
        ORDER BY at DESC LIMIT 50";
    let customers = size.of(CUSTOMERS);
    let loads = [20, 1].map(|viewers| {
        let members = Table {
            name: "members",
            columns: "member INT, room INT".to_owned(),
            rows: customers * viewers * ROOMS_OF_TEAM,
            customers,
            row: Box::new(move |id, team| {
                let people = customers * viewers;
                format!(r#""member":{},"room":{}"#, id % people, team * ROOMS_OF_TEAM + id / people)
            }),
        };
        Load {
            tables: vec![members, messages(customers, 2_000, ROOMS_OF_TEAM)],
            update: None,
            indexes: format!("{MESSAGES_INDEX}; CREATE INDEX ON members (member, room)"),
            customers,
            viewers,
            queries: vec![LAST.to_owned()],
        }
    });
    compare("the last 50 of a team's 2,000 messages, for 20 members", "one member", &loads, size);
}

pub(super) fn large_table(size: Size) {
    let loads = [66_000, 28_000].map(|rows| documents(size, rows, 1, 2_000));
    let [large, small] = loads.each_ref().map(|load| load.tables[0].rows);
    let what = format!("a count of {DOCUMENTS_OF_VALUE} among {large} rows of 2 kB");
    compare(&what, &format!("among {small} rows"), &loads, size);
}

/// The second load has as many queries, of which two differ from others only in their text.
pub(super) fn many_columns(size: Size) {
    let mut loads = [10, 8].map(|columns| documents(size, 20_000, columns, 100));
    loads[1].queries.extend((0..2).map(|column| format!("SELECT COUNT(*) AS again FROM docs WHERE c{column} = ?")));
    let what = format!("ten counts among {} rows, by ten columns", loads[0].tables[0].rows);
    compare(&what, "by eight columns", &loads, size);
}

pub(super) fn inner_query(size: Size) {
    const ISSUES_OF_TEAM: u64 = 10;
    let teams = size.of(1_000);
    let queries = [
        "SELECT i.id, (SELECT COUNT(*) FROM comments c WHERE c.issue = i.id) AS n FROM issues i WHERE i.team = ?",
        "SELECT i.id, COUNT(c.id) AS n FROM issues i LEFT JOIN comments c ON c.issue = i.id WHERE i.team = ? GROUP BY i.id",
    ];
    let loads = queries.map(|sql| {
        let issues = Table {
            name: "issues",
            columns: "team INT, title STRING".to_owned(),
            rows: teams * ISSUES_OF_TEAM,
            customers: teams,
            row: Box::new(|id, team| format!(r#""team":{team},"title":"issue {id}""#)),
        };
        let comments = Table {
            name: "comments",
            columns: "issue INT, body STRING".to_owned(),
            rows: 5 * issues.rows,
            customers: teams,
            row: Box::new(move |id, team| {
                format!(r#""issue":{},"body":"comment {id}""#, team + id / teams % ISSUES_OF_TEAM * teams)
            }),
        };
        Load {
            tables: vec![issues, comments],
            update: None,
            indexes: "CREATE INDEX ON issues (team, id); CREATE INDEX ON comments (issue, id)".to_owned(),
            customers: size.of(CUSTOMERS),
            viewers: 1,
            queries: vec![sql.to_owned()],
        }
    });
    let what = format!("an inner query counts the comments of {ISSUES_OF_TEAM} issues, for one of {teams} teams");
    compare(&what, "as a join", &loads, size);
}

pub(super) fn open_column(size: Size) {
    const OPEN: &str = "SELECT id, slug, votes FROM cards WHERE team = ? AND col = 'todo' ORDER BY pos LIMIT 50";
    let loads = [20_000, 2_000].map(|history| Load {
        viewers: 1,
        queries: vec![OPEN.to_owned()],
        ..boards(size, history, "UPDATE cards SET votes = votes + 1 WHERE id = ?")
    });
    compare(&format!("the {OPEN_CARDS} open cards among a board's 20,000"), "among 2,000", &loads, size);
}

pub(super) fn update_by_columns(size: Size) {
    const UPDATE: &str = "UPDATE cards SET votes = votes + 1 WHERE team = ? AND slug = 's9'";
    let loads = [20_000, 2_000].map(|history| boards(size, history, UPDATE));
    compare("an UPDATE by team and slug, among a board's 20,000 cards", "among 2,000", &loads, size);
}

/// Each team has `history` cards, and no viewer. Its open cards have the last positions, and the first of them has the
/// number of the team as its `id`.
fn boards(size: Size, history: u64, update: &'static str) -> Load {
    let customers = size.of(BOARDS);
    let cards = Table {
        name: "cards",
        columns: "team INT, slug STRING, col STRING, pos INT, votes INT".to_owned(),
        rows: customers * history,
        customers,
        row: Box::new(move |id, team| {
            let number = id / customers;
            let column = if number < OPEN_CARDS { "todo" } else { "done" };
            format!(r#""team":{team},"slug":"s{number}","col":"{column}","pos":{},"votes":0"#, history - number)
        }),
    };
    Load {
        tables: vec![cards],
        update: Some(update),
        indexes: "CREATE INDEX ON cards (team, col, pos); CREATE INDEX ON cards (team, slug)".to_owned(),
        customers,
        viewers: 0,
        queries: Vec::new(),
    }
}

/// Each customer has `history` messages in so many rooms.
fn messages(customers: u64, history: u64, rooms: u64) -> Table {
    Table {
        name: "messages",
        columns: "room INT, author INT, at TIMESTAMP, body STRING".to_owned(),
        rows: customers * history,
        customers,
        row: Box::new(move |id, customer| {
            let room = customer * rooms + id / customers % rooms;
            let at = Timestamp(START_MS + 1_000 * id as i64).to_iso();
            format!(r#""room":{room},"author":{},"at":"{at}","body":"This is message {id}.""#, id * 7 % USERS)
        }),
    }
}

/// A page has a count for each column.
fn documents(size: Size, rows: u64, columns: u64, text_bytes: usize) -> Load {
    let rows = size.of(rows);
    let names: Vec<_> = (0..columns).map(|column| format!("c{column}")).collect();
    let indexes: Vec<_> = names.iter().map(|name| format!("CREATE INDEX ON docs ({name})")).collect();
    let queries = names.iter().map(|name| format!("SELECT COUNT(*) AS n FROM docs WHERE {name} = ?")).collect();
    let docs = Table {
        name: "docs",
        columns: format!("{} INT, body STRING", names.join(" INT, ")),
        rows,
        customers: rows.div_ceil(DOCUMENTS_OF_VALUE),
        row: Box::new(move |_, customer| {
            let values: Vec<_> = names.iter().map(|name| format!(r#""{name}":{customer}"#)).collect();
            format!(r#"{},"body":"{}""#, values.join(","), "x".repeat(text_bytes))
        }),
    };
    Load {
        tables: vec![docs],
        update: None,
        indexes: indexes.join("; "),
        customers: size.of(CUSTOMERS),
        viewers: 1,
        queries,
    }
}
