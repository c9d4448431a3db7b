//! A naive model of windows, written from their definitions. It keeps all records, and shares nothing between windows.

use std::collections::BTreeMap;

use levada_streams::{Emit, WindowOptions, Windows};

use crate::support::Event;

/// End, key and start: the order of final rows.
type Window = (i64, String, i64);

pub(crate) struct Model {
    options: WindowOptions,
    merges: bool,
    stream_time: i64,
    accepted: Vec<Event>,
    windows: BTreeMap<Window, Vec<Event>>,
    pub(crate) rows: Vec<String>,
    /// The indexes of the records that are late for a window.
    pub(crate) late: Vec<usize>,
}

impl Model {
    pub(crate) fn run(options: WindowOptions, merges: bool, events: &[Event]) -> Self {
        let mut model = Self {
            options,
            merges,
            stream_time: 0,
            accepted: vec![],
            windows: BTreeMap::new(),
            rows: vec![],
            late: vec![],
        };
        for (index, event) in events.iter().enumerate() {
            let counts_tombstones = matches!(options.windows, Windows::Hopping { .. } | Windows::Session { .. });
            if event.1 >= options.offset_ms && event.2.as_ref().map_or(counts_tombstones, |value| value != "fold") {
                model.add(index, event);
            }
        }
        model
    }

    /// The open or the closed windows, by key and start.
    pub(crate) fn state(&self, open: bool) -> Vec<String> {
        let mut windows: Vec<_> = self.windows.keys().filter(|window| self.is_open(window.0) == open).collect();
        windows.sort_by_key(|(end, key, start)| (key, start, end));
        windows.into_iter().map(|window| self.row(window)).collect()
    }

    fn is_open(&self, end: i64) -> bool {
        let close_time = self.stream_time - self.options.grace.event_time_ms();
        match self.options.windows {
            Windows::None => true,
            Windows::Hopping { .. } => end > close_time,
            Windows::Sliding { .. } => end >= close_time,
            Windows::Session { gap_ms } => end >= close_time - gap_ms,
            Windows::Timers { .. } => unreachable!("stateful modules have their own model"),
        }
    }

    fn add(&mut self, index: usize, event: &Event) {
        let were_open: Vec<_> = self.windows.keys().filter(|window| self.is_open(window.0)).cloned().collect();
        self.stream_time = self.stream_time.max(event.1);
        let before = self.windows.clone();
        let is_late = match self.options.windows {
            Windows::None => self.add_to(event, 0, 0),
            Windows::Hopping { size_ms, advance_ms } => {
                let offset_ms = self.options.offset_ms;
                let starts = (0..=event.1).filter(|start| start % advance_ms == offset_ms && event.1 < start + size_ms);
                starts.filter(|start| self.add_to(event, *start, start + size_ms)).count() > 0
            }
            Windows::Sliding { difference_ms } => self.add_to_sliding(event, difference_ms),
            Windows::Session { gap_ms } => self.add_to_session(event, gap_ms),
            Windows::Timers { .. } => unreachable!("stateful modules have their own model"),
        };
        if is_late {
            self.late.push(index);
        }
        let with_rows: Vec<_> = match self.options.emit {
            Emit::Final => were_open.iter().filter(|window| !self.is_open(window.0)).collect(),
            Emit::Changes => {
                let removed = before.keys().filter(|window| !self.windows.contains_key(window));
                removed
                    .chain(self.windows.keys().filter(|window| before.get(window) != self.windows.get(window)))
                    .collect()
            }
        };
        let rows: Vec<_> = with_rows.into_iter().map(|window| self.row(window)).collect();
        self.rows.extend(rows);
    }

    /// Like the following functions, it returns whether the record is late.
    fn add_to(&mut self, event: &Event, start: i64, end: i64) -> bool {
        if self.is_open(end) {
            self.windows.entry((end, event.0.clone(), start)).or_default().push(event.clone());
        }
        !self.is_open(end)
    }

    fn add_to_sliding(&mut self, event: &Event, difference: i64) -> bool {
        if self.is_open(event.1 + difference) {
            self.accepted.push(event.clone());
        }
        let own = self.accepted.iter().filter(|other| other.0 == event.0);
        for end in own.clone().flat_map(|(_, time, _)| [*time.max(&difference), time + 1 + difference]) {
            let inside: Vec<_> =
                own.clone().filter(|other| (end - difference..=end).contains(&other.1)).cloned().collect();
            if self.is_open(end) && !inside.is_empty() {
                self.windows.insert((end, event.0.clone(), end - difference), inside);
            }
        }
        !self.is_open(event.1.max(difference))
    }

    fn add_to_session(&mut self, event: &Event, gap: i64) -> bool {
        let mut start = event.1;
        let mut end = event.1;
        let mut records = Vec::new();
        for window in self.windows.keys().cloned().collect::<Vec<_>>() {
            if window.1 == event.0 && self.is_open(window.0) && (window.2 - gap..=window.0 + gap).contains(&event.1) {
                (start, end) = (start.min(window.2), end.max(window.0));
                records.extend(self.windows.remove(&window).expect("a session"));
            }
        }
        if !records.is_empty() {
            self.windows.insert((end, event.0.clone(), start), records);
        }
        self.add_to(event, start, end)
    }

    fn row(&self, window: &Window) -> String {
        let (end, key, start) = window;
        let Some(mut records) = self.windows.get(window).cloned() else {
            return format!("{key} {start}..{end} null@{end}");
        };
        if let Windows::Hopping { size_ms, advance_ms } = self.options.windows
            && self.options.emit == Emit::Final
            && self.merges
        {
            // Panes are merged in the order of time, not of arrival.
            records.sort_by_key(|(_, time, _)| {
                let time = time - self.options.offset_ms;
                (time / advance_ms, time % advance_ms >= size_ms % advance_ms)
            });
        }
        let value: String = records.iter().map(|record| record.2.as_deref().unwrap_or("_")).collect();
        format!("{key} {start}..{end} {value}@{}", records.iter().map(|record| record.1).max().expect("a record"))
    }
}
