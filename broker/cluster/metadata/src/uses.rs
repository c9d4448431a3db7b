//! What uses modules: settings of topics, steps of processors and webhooks, and scripts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use levada_model::{CollectTree, GroupName, InletName, ModuleName, ModuleRef, ProcessorName, TopicName};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Image, ModuleImage};

/// A setting of a topic that can name a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ModuleSetting {
    /// The module chooses the partition of a record.
    Partitioner,
    /// The module checks records before they are stored.
    Validator,
}

/// A use of a module. A module that is in use cannot be deleted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ModuleUse {
    /// A topic's `partitioner`.
    Partitioner(TopicName),
    /// A topic's `validator`.
    Validator(TopicName),
    /// A step of a processor.
    Processor(ProcessorName),
    /// The assignor of members of a group. The metadata know nothing of these: the group's coordinator does.
    Assignor(GroupName),
    /// A step of the webhook of a queue.
    Webhook(GroupName),
    /// A script of this module runs in it.
    Script(ModuleName),
    /// The decoder of an inlet.
    Inlet(InletName),
}

impl ModuleSetting {
    pub fn name(self) -> &'static str {
        match self {
            Self::Partitioner => "partitioner",
            Self::Validator => "validator",
        }
    }
}

impl fmt::Display for ModuleSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for ModuleUse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partitioner(topic) => write!(f, "the partitioner of {topic}"),
            Self::Validator(topic) => write!(f, "the validator of {topic}"),
            Self::Processor(processor) => write!(f, "processor {processor}"),
            Self::Assignor(group) => write!(f, "an assignor of {group}"),
            Self::Webhook(queue) => write!(f, "the webhook of {queue}"),
            Self::Script(module) => write!(f, "a script of module {module}"),
            Self::Inlet(inlet) => write!(f, "the decoder of inlet {inlet}"),
        }
    }
}

/// The modules that a topic's settings name.
pub fn topic_modules(config: &BTreeMap<String, Value>) -> impl Iterator<Item = (ModuleSetting, ModuleRef)> {
    [ModuleSetting::Partitioner, ModuleSetting::Validator].into_iter().filter_map(|setting| {
        let text = config.get(setting.name())?.as_str()?;
        Some((setting, ModuleRef::in_setting(text)?))
    })
}

/// All uses of all modules that the metadata know.
pub fn module_uses(image: &Image) -> impl Iterator<Item = (ModuleRef, ModuleUse)> {
    let of_topics = image.topics.iter().flat_map(|(topic, image)| {
        topic_modules(&image.config).map(|(setting, module)| match setting {
            ModuleSetting::Partitioner => (module, ModuleUse::Partitioner(topic.clone())),
            ModuleSetting::Validator => (module, ModuleUse::Validator(topic.clone())),
        })
    });
    let of_processors = image.processors.iter().flat_map(|(processor, image)| {
        // Once, however many steps use it.
        let modules: BTreeSet<_> = image.spec.modules().cloned().collect_tree();
        modules.into_iter().map(|module| (module, ModuleUse::Processor(processor.clone())))
    });
    let of_inlets = image.inlets.iter().filter_map(|(name, inlet)| {
        let (module, _) = inlet.decoder.as_ref()?;
        Some((module.clone(), ModuleUse::Inlet(name.clone())))
    });
    let of_webhooks = image.webhooks.iter().flat_map(|(queue, webhook)| {
        let modules: BTreeSet<_> = webhook.modules().map(|(module, _)| module.clone()).collect_tree();
        modules.into_iter().map(|module| (module, ModuleUse::Webhook(queue.clone())))
    });
    let pinned = image.pinned_versions().map(|(processor, module)| (module, ModuleUse::Processor(processor.clone())));
    of_topics.chain(of_processors).chain(pinned).chain(of_webhooks).chain(interpreter_uses(image)).chain(of_inlets)
}

/// The versions of the interpreter in which scripts run, also scripts that are not active.
fn interpreter_uses(image: &Image) -> impl Iterator<Item = (ModuleRef, ModuleUse)> {
    let interpreter = image.modules.get(&ModuleImage::interpreter_name());
    image.modules.iter().flat_map(move |(name, module)| {
        let numbers = module.versions.iter().filter_map(|version| interpreter?.number_of(version.interpreter?));
        numbers.collect_tree::<BTreeSet<_>>().into_iter().map(move |number| {
            (
                ModuleRef { name: ModuleImage::interpreter_name(), version: Some(number) },
                ModuleUse::Script(name.clone()),
            )
        })
    })
}
