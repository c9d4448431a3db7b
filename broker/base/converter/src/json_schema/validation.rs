//! Checks a value against the graph of a schema, with a bound on the work.
//!
//! A rule that cannot be checked has the verdict `Unknown`. To take it as true would not be enough: below `not`, `if`
//! or `oneOf`, that would reject valid values. Only `Breaks` rejects a value, so all other rules still hold.

mod unevaluated;

use levada_model::limits::JSON_DEPTH_MAX;
use serde_json::{Map, Value};

use super::assertions;
use super::graph::{Child, Graph, INTEGER, NULL, Node, NodeId, ROOT, type_of};
use super::pattern::Pattern;
use super::rules::SchemaRules;
use super::steps::{Exhausted, Steps};
use super::value::{names_in, weight_of};
use crate::error::Mismatch;

/// The maximum number of nodes on the way to a part of a value. A nullable level takes four.
const DEPTH_MAX: usize = 5 * JSON_DEPTH_MAX;

/// Whether `false` counts in `additionalProperties` and `unevaluatedProperties`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Surplus {
    Checked,
    Ignored,
}

pub(super) struct Validation<'a> {
    graph: &'a Graph,
    rules: &'a SchemaRules,
    steps: &'a mut Steps,
    /// The nodes that are being checked, each with the address of its value.
    path: Vec<(NodeId, *const Value)>,
    /// Whether a keyword has applied a schema to each field or item of the value whose mode has `marks`.
    evaluated: Vec<bool>,
}

/// Why a check ends early.
enum Stop {
    /// The value breaks a rule. The mismatch is present if the mode asks for an explanation.
    Breaks(Option<Mismatch>),
    Exhausted,
}

/// The result for a value that breaks no rule. The greater one wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Fits,
    Unknown,
}

type Checked = Result<Verdict, Stop>;

#[derive(Clone, Copy)]
struct Mode {
    surplus: Surplus,
    /// Whether a mismatch is explained. It is false while the check only asks whether a value fits.
    explains: bool,
    /// Whether a schema of this value needs to know which parts are evaluated.
    marks: bool,
}

/// How many of several checks have each verdict.
#[derive(Default)]
struct Tally {
    fitting: usize,
    unknown: usize,
}

pub(super) fn apply(
    graph: &Graph,
    rules: &SchemaRules,
    value: &Value,
    surplus: Surplus,
    steps_max: usize,
) -> Result<(), Mismatch> {
    let mode = Mode { surplus, explains: true, marks: false };
    match Validation::new(graph, rules, &mut Steps::new(steps_max)).check(ROOT, value, mode) {
        Ok(_) => Ok(()),
        Err(Stop::Breaks(mismatch)) => Err(mismatch.expect("the mode asks for it")),
        Err(Stop::Exhausted) => Err(Mismatch::new(format!(
            "the check of this value needs more than {steps_max} steps, or too much memory: write a smaller value, or \
             simplify the patterns, choices and references of the schema"
        ))),
    }
}

impl<'a> Validation<'a> {
    pub(super) fn new(graph: &'a Graph, rules: &'a SchemaRules, steps: &'a mut Steps) -> Self {
        Self { graph, rules, steps, path: Vec::new(), evaluated: Vec::new() }
    }

    /// Whether the value surely fits the node.
    pub(super) fn fits(&mut self, id: NodeId, value: &Value) -> Result<bool, Exhausted> {
        Ok(self.ask(id, value, Mode::QUESTION)? == Some(Verdict::Fits))
    }

    /// Whether the value surely fits two branches of this choice.
    pub(super) fn fits_twice(&mut self, id: NodeId, value: &Value) -> Result<bool, Exhausted> {
        Ok(self.count_branches(id, value, Mode::QUESTION, 2)?.fitting == 2)
    }

    /// Tests a value without explaining. Returns `None`, and leaves no marks, if the value breaks a rule.
    fn ask(&mut self, id: NodeId, value: &Value, mode: Mode) -> Result<Option<Verdict>, Exhausted> {
        let mut before = None;
        if mode.marks {
            self.steps.spend(self.evaluated.len())?;
            before = Some(self.evaluated.clone());
        }
        match self.check(id, value, Mode { explains: false, ..mode }) {
            Ok(verdict) => Ok(Some(verdict)),
            Err(Stop::Breaks(_)) => {
                if let Some(before) = before {
                    self.evaluated = before;
                }
                Ok(None)
            }
            Err(Stop::Exhausted) => Err(Exhausted),
        }
    }

    fn check(&mut self, id: NodeId, value: &Value, mode: Mode) -> Checked {
        let node = &self.graph.nodes[id];
        let verdict = self.check_rules(id, value, mode)?;
        if node.children.is_empty() {
            return Ok(verdict);
        }
        // A cycle of references that comes back to the same value adds no rule.
        let mut same_value = self.path.iter().rev().take_while(|(_, other)| std::ptr::eq(*other, value));
        self.steps.spend(same_value.clone().count() / 8)?;
        if same_value.any(|(other, _)| *other == id) {
            return Ok(Verdict::Unknown);
        }
        if self.path.len() == DEPTH_MAX {
            return Err(Stop::Exhausted);
        }
        self.path.push((id, value));
        let checked = match node.unevaluated {
            Some(_) => self.check_with_unevaluated(id, value, mode),
            None => self.check_children(id, value, mode),
        };
        self.path.pop();
        Ok(checked?.max(verdict))
    }

    /// The keywords without schemas.
    fn check_rules(&mut self, id: NodeId, value: &Value, mode: Mode) -> Checked {
        let node = &self.graph.nodes[id];
        let prepared = &self.rules.nodes[id];
        self.steps.spend(1 + node.rules.len())?;
        let is_whole = value.as_f64().is_some_and(|number| number.fract() == 0.0);
        let own_type = if is_whole { INTEGER } else { type_of(value) };
        if own_type & !node.types != 0 {
            return mode.breaks(|| assertions::wrong_type(node.types, value));
        }
        let mut verdict = Verdict::Fits;
        if node.unchecked.is_some() {
            self.mark_all(mode)?;
            verdict = Verdict::Unknown;
        }
        for (keyword, rule) in &node.rules {
            let holds = match (*keyword, value, &prepared.values) {
                ("enum", _, Some(values)) => {
                    self.steps.spend(weight_of(value))?;
                    Some(values.contains(value))
                }
                ("pattern", Value::String(text), _) => self.is_match(prepared.pattern.as_deref(), text)?,
                ("required", Value::Object(members), _) => Some(self.require(rule, members, mode).map(|_| true)?),
                ("dependentRequired", Value::Object(members), _) => {
                    for (name, needed) in rule.as_object().into_iter().flatten() {
                        self.steps.spend(1 + name.len() / 64)?;
                        if members.contains_key(name) {
                            self.require(needed, members, mode)?;
                        }
                    }
                    Some(true)
                }
                _ => Some(assertions::holds(keyword, rule, value, self.steps)?),
            };
            match holds {
                Some(true) => {}
                Some(false) => return mode.breaks(|| assertions::broken(keyword, rule, value)),
                None => verdict = Verdict::Unknown,
            }
        }
        Ok(verdict)
    }

    fn require(&mut self, names: &Value, members: &Map<String, Value>, mode: Mode) -> Checked {
        for name in names_in(Some(names)) {
            self.steps.spend(1 + name.len() / 64)?;
            if !members.contains_key(name) {
                return mode.breaks(|| Mismatch::new("this property is required: add it").within(name));
            }
        }
        Ok(Verdict::Fits)
    }

    fn check_children(&mut self, id: NodeId, value: &Value, mode: Mode) -> Checked {
        let node = &self.graph.nodes[id];
        if !node.choices().is_empty() {
            return self.check_choice(id, value, mode);
        }
        let mut verdict = match value {
            Value::Object(members) => self.check_members(node, members, mode)?,
            Value::Array(items) => self.check_items(node, items, mode)?,
            _ => Verdict::Fits,
        };
        for part in node.parts() {
            verdict = verdict.max(self.check(part, value, mode)?);
        }
        for Child { name, id, .. } in node.children("dependentSchemas") {
            self.steps.spend(1 + name.len() / 64)?;
            if value.get(name).is_some() {
                verdict = verdict.max(self.check(*id, value, mode)?);
            }
        }
        Ok(verdict.max(self.check_conditions(node, value, mode)?))
    }

    /// `not` and `if` ask what the value is, so surplus properties always count for them.
    fn check_conditions(&mut self, node: &Node, value: &Value, mode: Mode) -> Checked {
        let mut verdict = Verdict::Fits;
        if let Some(forbidden) = node.child("not", "") {
            match self.ask(forbidden, value, Mode::QUESTION)? {
                Some(Verdict::Fits) => {
                    return mode.breaks(|| Mismatch::new("the value fits the schema of not, which forbids it"));
                }
                Some(Verdict::Unknown) => verdict = Verdict::Unknown,
                None => {}
            }
        }
        let Some(condition) = node.child("if", "") else { return Ok(verdict) };
        let keyword = match self.ask(condition, value, Mode { surplus: Surplus::Checked, ..mode })? {
            Some(Verdict::Fits) => "then",
            None => "else",
            Some(Verdict::Unknown) => {
                self.mark_all(mode)?;
                let Some(then) = node.child("then", "") else { return Ok(Verdict::Unknown) };
                if self.ask(then, value, mode)?.is_some() {
                    return Ok(Verdict::Unknown);
                }
                verdict = Verdict::Unknown;
                "else"
            }
        };
        node.child(keyword, "").map_or(Ok(verdict), |id| Ok(self.check(id, value, mode)?.max(verdict)))
    }

    fn check_choice(&mut self, id: NodeId, value: &Value, mode: Mode) -> Checked {
        let branches = self.graph.nodes[id].choices();
        // For a value that may be null, the mismatch of the other branch has the better pointer.
        if let [first, second] = branches
            && !value.is_null()
            && let Some(null) = branches.iter().position(|branch| self.graph.nodes[branch.id].types == NULL)
        {
            return self.check(if null == 0 { second.id } else { first.id }, value, mode);
        }
        // If surplus properties are ignored, they cannot tell the branches apart.
        let keyword = branches[0].keyword;
        let is_exclusive = keyword == "oneOf" && mode.surplus == Surplus::Checked;
        // Each branch that fits adds its marks.
        let enough = if mode.marks && !is_exclusive { usize::MAX } else { 1 + usize::from(is_exclusive) };
        let Tally { fitting, unknown } = self.count_branches(id, value, mode, enough)?;
        if fitting + unknown == 0 || is_exclusive && fitting > 1 {
            let count = if is_exclusive { "exactly" } else { "at least" };
            return mode.breaks(|| {
                Mismatch::new(format!("the value must fit {count} one of the {} schemas of {keyword}", branches.len()))
            });
        }
        Ok(if unknown == 0 || fitting == enough { Verdict::Fits } else { Verdict::Unknown })
    }

    /// Counts the branches that fit, and stops when `enough` of them do.
    fn count_branches(&mut self, id: NodeId, value: &Value, mode: Mode, enough: usize) -> Result<Tally, Exhausted> {
        let (all, listing, others) = match &self.rules.nodes[id].branches {
            Some(index) => {
                self.steps.spend(weight_of(value))?;
                (&[][..], index.by_value.get(value).map_or(&[][..], Vec::as_slice), &index.others[..])
            }
            None => (self.graph.nodes[id].choices(), &[][..], &[][..]),
        };
        let mut tally = Tally::default();
        for branch in all.iter().map(|child| &child.id).chain(listing).chain(others) {
            tally.add(self.ask(*branch, value, mode)?);
            if tally.fitting == enough {
                break;
            }
        }
        Ok(tally)
    }

    fn check_members(&mut self, node: &Node, members: &Map<String, Value>, mode: Mode) -> Checked {
        let declared = node.children("properties");
        let others = node.child("additionalProperties", "");
        let names = node.child("propertyNames", "");
        let patterns = node.children("patternProperties");
        let mut verdict = Verdict::Fits;
        if declared.is_empty() && patterns.is_empty() && others.or(names).is_none() {
            return Ok(verdict);
        }
        for (position, (name, value)) in members.iter().enumerate() {
            self.steps.spend(1 + name.len() / 64)?;
            if let Some(names) = names {
                let checked = self.check(names, &name.as_str().into(), mode.inner());
                verdict = verdict.max(checked.map_err(|stop| stop.within(name))?);
            }
            let own = declared.binary_search_by(|child| child.name.cmp(name)).ok().map(|index| declared[index].id);
            let checked = self.check_member(own, patterns, others, (name, value), mode.inner());
            if let Some(of_member) = checked.map_err(|stop| stop.within(name))? {
                self.mark(position, mode);
                verdict = verdict.max(of_member);
            }
        }
        Ok(verdict)
    }

    /// `others` is the schema of a member that has no `own` one, and whose name matches no pattern. None if no schema
    /// applies.
    fn check_member(
        &mut self,
        own: Option<NodeId>,
        patterns: &[Child],
        others: Option<NodeId>,
        (name, value): (&str, &Value),
        mode: Mode,
    ) -> Result<Option<Verdict>, Stop> {
        let mut verdict = None;
        if let Some(own) = own {
            verdict = Some(self.check(own, value, mode)?);
        }
        for child in patterns {
            match self.is_match(self.rules.nodes[child.id].names.as_deref(), name)? {
                Some(false) => {}
                Some(true) => verdict = verdict.max(Some(self.check(child.id, value, mode)?)),
                None => verdict = Some(Verdict::Unknown),
            }
        }
        match others {
            Some(id) if verdict.is_none() => self.check_surplus(id, value, mode).map(Some),
            _ => Ok(verdict),
        }
    }

    /// Checks the value of a property that the schema does not name.
    fn check_surplus(&mut self, id: NodeId, value: &Value, mode: Mode) -> Checked {
        if self.graph.nodes[id].types != 0 {
            self.check(id, value, mode)
        } else if mode.surplus == Surplus::Checked {
            mode.breaks(|| Mismatch::new("the schema has no such property: remove it, or add it to the schema"))
        } else {
            Ok(Verdict::Fits)
        }
    }

    fn check_items(&mut self, node: &Node, items: &[Value], mode: Mode) -> Checked {
        let first = node.children("prefixItems").iter().map(|child| child.id);
        let schemas = first.chain(node.child("items", "").into_iter().cycle());
        let mut verdict = Verdict::Fits;
        for (index, (item, id)) in items.iter().zip(schemas).enumerate() {
            verdict = verdict.max(self.check(id, item, mode.inner()).map_err(|stop| stop.within(index))?);
            self.mark(index, mode);
        }
        Ok(verdict.max(self.check_contains(node, items, mode)?))
    }

    fn check_contains(&mut self, node: &Node, items: &[Value], mode: Mode) -> Checked {
        let Some(wanted) = node.child("contains", "") else { return Ok(Verdict::Fits) };
        let mut tally = Tally::default();
        for (index, item) in items.iter().enumerate() {
            let verdict = self.ask(wanted, item, mode.inner())?;
            if verdict.is_some() {
                self.mark(index, mode);
            }
            tally.add(verdict);
        }
        let min = node.rule("minContains").and_then(Value::as_u64).unwrap_or(1);
        let max = node.rule("maxContains").and_then(Value::as_u64).unwrap_or(u64::MAX);
        let [surely, perhaps] = [tally.fitting as u64, (tally.fitting + tally.unknown) as u64];
        if perhaps < min || surely > max {
            let rule = if perhaps < min { format!("at least {min}") } else { format!("at most {max}") };
            return mode.breaks(|| {
                Mismatch::new(format!("{rule} of the items must fit the schema of contains, and {surely} do"))
            });
        }
        let has_sure_marks = !mode.marks || surely == perhaps;
        Ok(if surely >= min && perhaps <= max && has_sure_marks { Verdict::Fits } else { Verdict::Unknown })
    }

    /// Matches a string against a pattern. Returns `None` for a pattern that cannot be checked.
    fn is_match(&mut self, pattern: Option<&Pattern>, text: &str) -> Result<Option<bool>, Exhausted> {
        self.steps.spend(1 + text.len() / 64)?;
        pattern.map(|pattern| pattern.is_match(text, self.steps)).transpose()
    }
}

impl Mode {
    /// The mode that only tests whether a value fits.
    const QUESTION: Self = Self { surplus: Surplus::Checked, explains: false, marks: false };

    /// The mode for a member or an item of the value.
    fn inner(self) -> Self {
        Self { marks: false, ..self }
    }

    fn breaks(self, mismatch: impl FnOnce() -> Mismatch) -> Checked {
        Err(Stop::Breaks(self.explains.then(mismatch)))
    }
}

impl Stop {
    fn within(self, name: impl std::fmt::Display) -> Self {
        match self {
            Self::Breaks(mismatch) => Self::Breaks(mismatch.map(|mismatch| mismatch.within(name))),
            Self::Exhausted => self,
        }
    }
}

impl From<Exhausted> for Stop {
    fn from(_: Exhausted) -> Self {
        Self::Exhausted
    }
}

impl Tally {
    fn add(&mut self, verdict: Option<Verdict>) {
        self.fitting += usize::from(verdict == Some(Verdict::Fits));
        self.unknown += usize::from(verdict == Some(Verdict::Unknown));
    }
}
