//! Starts and notifies the runners of this node when the metadata change.

use std::sync::Arc;

use levada_threads::spawn_task;
use tokio::runtime::Handle;

use super::Runner;
use crate::definition::Definition;
use crate::registry::control::Control;
use crate::registry::processors::{Processors, Running};

impl Processors {
    /// Makes the runners match the metadata, if there is a runtime: starts the missing ones, and notifies those whose
    /// processor was changed, moved or deleted, and all if the permissions have changed. Returns true, since runners
    /// retry by themselves.
    pub(crate) fn follow_image(self: &Arc<Self>) -> bool {
        let mut registry = self.registry.lock();
        let Ok(runtime) = Handle::try_current() else { return true };
        if registry.closing {
            return true;
        }
        // Read while the registry is locked, so that no later image was followed before.
        let image = self.engine.image();
        if !std::mem::replace(&mut registry.has_started, true) {
            spawn_task(&runtime, self.remove_unused_files());
        }
        let has_same_access =
            Arc::ptr_eq(&std::mem::replace(&mut registry.access, image.access.clone()), &image.access);
        registry.running.retain(|name, running| {
            let is_deleted = !image.processors.contains_key(name);
            if is_deleted {
                running.control.notify(false);
            }
            !is_deleted || !running.has_ended()
        });
        for name in image.processors.keys() {
            let definition = Definition::find(&image, name).expect("the image has it");
            match registry.running.get_mut(name).filter(|running| !running.has_ended()) {
                Some(running)
                    if has_same_access
                        && running.definition.is_same(&definition)
                        && running.definition.is_placed_like(&definition, self.engine.node()) => {}
                Some(running) => {
                    running.definition = definition;
                    running.control.notify(false);
                }
                None => {
                    let control = Arc::new(Control::new(definition.image.paused));
                    let runner = Runner::new(name.clone(), control.clone(), Arc::downgrade(self));
                    let runner = Some(runtime.spawn(runner.run()));
                    registry.running.insert(name.clone(), Running { control, definition, runner });
                }
            }
        }
        true
    }
}
