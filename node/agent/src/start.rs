//! Prepares and starts one run of a task. If the node is not ready for the task, the start is repeated.

use std::sync::Arc;
use std::time::Duration;

use swarm_distribution::image_provider::Progress;
use swarm_model::id::ObjectId;
use swarm_model::id::TaskId;
use swarm_model::lifecycle::PRE_RUNS;
use swarm_model::mount::MountSource;
use swarm_model::port::Port;
use swarm_model::task::TaskStatus;
use swarm_model::task_state::{DesiredState, ObservedState};
use swarm_model::tenant::TrustRules;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_runtime::Launch;
use swarm_runtime::blocking::Blocking;
use swarm_runtime::hindrance::{Awaited, Hindrance};
use tokio::time::{Instant, timeout};

use crate::beginning::Beginning;
use crate::container::Order;
use crate::data::folders::Missing;
use crate::data::volume_gate::AWAITS_RECORD;
use crate::port_conflict;
use crate::probe::Probes;
use crate::renewal::Newest;
use crate::task::{End, TaskActor};

/// The pause before the leader is checked again for a task whose restart delay is over.
const CHECK_AGAIN: Duration = Duration::from_secs(1);

impl TaskActor {
    /// Starts the task and runs it to its end. `planned` has the launch and the probes without the defaults of
    /// the image.
    pub(crate) async fn start(
        &mut self,
        beginning: &Beginning,
        planned: (Arc<Launch>, Probes),
    ) -> End {
        let (began, mut pauses) = (Instant::now(), 0_u32);
        loop {
            (self.launch, self.probes) = planned.clone();
            let mut records = self.renewer.records.clone();
            let images = records.borrow().new_images();
            if let Some(order) = self.order.as_mut().filter(|_| !images.is_empty()) {
                Arc::make_mut(order).replace_images(&images);
            }
            let is_used = pauses > 0 || !matches!(beginning, Beginning::Fresh);
            let trust = records.borrow().assignment.trust.clone();
            let attempted = Box::pin(self.attempt(beginning, is_used, &trust)).await;
            if let Some(shares) = &mut self.shares {
                shares.release().await;
            }
            let (awaited, why) = match attempted {
                Ok(end) => return end,
                Err(Hindrance::Rejects(error)) => {
                    self.await_end_of_delay(beginning).await;
                    return End::Over(self.rejected(error));
                }
                Err(Hindrance::Waits(awaited, why)) => (awaited, why),
            };
            self.forget_secrets();
            if self.has_other_trust(&trust) {
                pauses = pauses.saturating_add(1);
                continue;
            }
            if began.elapsed() >= awaited.patience() && self.can_move().await {
                return End::Moves(self.rejected(why));
            }
            self.announce_wait(awaited, why);
            // A stop ends the pause, and is noticed by the next attempt.
            let has_new_image =
                async { records.wait_for(|it| it.new_images() != images).await.is_ok() };
            tokio::select! {
                biased;
                _ = timeout(awaited.pause(pauses), self.wait_for(DesiredState::Shutdown)) => {}
                true = has_new_image => {}
            }
            pauses = pauses.saturating_add(1);
        }
    }

    /// Whether the task has images, and `trust` is no longer the set of rules for them.
    fn has_other_trust(&self, trust: &TrustRules) -> bool {
        self.order.is_some() && self.renewer.records.borrow().assignment.trust != *trust
    }

    fn rejected(&self, error: String) -> TaskStatus {
        TaskStatus { error, ..self.status(ObservedState::Rejected, "did not start") }
    }

    /// Posts and logs why the task waits.
    fn announce_wait(&mut self, awaited: Awaited, why: String) {
        let Launch { task, service_name, slot, .. } = &*self.launch;
        if why != self.waited_for {
            tracing::warn!(task_id = %task, service = service_name, slot, why, "the task waits for this node");
        }
        let mut status = awaited.status(self.clock.now(), why.clone());
        if let Some(posted) = self.board.status(*task) {
            // A task that got as far as its start cannot go back to Preparing.
            status.state = posted.state.clamp(ObservedState::Preparing, ObservedState::Starting);
            status.since = posted.since;
        }
        self.board.post_wait(*task, status, &self.views.peek());
        self.waited_for = why;
    }

    /// Whether the leader would now move the task to another node, without counting a restart.
    async fn can_move(&self) -> bool {
        let (view, task) = (self.views.peek(), self.launch.task);
        (self.wanted() == DesiredState::Running || awaits_predecessor(&view, task))
            && swarm_control::moves_if_rejected(&view, task, self.clock.now())
            && self.leader.answers().await
    }

    /// Waits for the end of the task's restart delay. The leader replaces a rejected task at once, so an earlier
    /// report would bypass the delay.
    async fn await_end_of_delay(&mut self, beginning: &Beginning) {
        let (mut views, task) = (self.views.clone(), self.launch.task);
        let has_no_delay =
            async { views.wait_for(|view| awaits_predecessor(view, task)).await.is_ok() };
        tokio::select! {
            biased;
            () = self.await_turn(beginning) => {}
            true = has_no_delay => {}
        }
    }

    /// Waits until the task may start, or has to stop. The leader normally ends a restart delay. If no leader
    /// answers at that time, the node does.
    async fn await_turn(&mut self, beginning: &Beginning) {
        if !matches!(beginning, Beginning::Fresh) {
            // The task has had its turn.
            return;
        }
        let (mut views, task) = (self.views.clone(), self.launch.task);
        let (clock, leader) = (self.clock.clone(), self.leader.clone());
        let is_due_alone = async {
            let mut rest = None;
            let is_delayed = |view: &Arc<View>| {
                rest = rest_of_delay(view, task, clock.now());
                rest.is_some()
            };
            let is_open = views.wait_for(is_delayed).await.is_ok();
            tokio::time::sleep(rest.unwrap_or_default()).await;
            while is_open && leader.answers().await {
                tokio::time::sleep(CHECK_AGAIN).await;
            }
            is_open
        };
        tokio::select! {
            biased;
            () = self.wait_for(DesiredState::Running) => {}
            true = is_due_alone => {}
        }
        self.had_turn = true;
    }

    /// One attempt to start the task. `is_used` says whether an earlier run or attempt may have left files.
    /// `trust` has the rules at the beginning of the attempt.
    async fn attempt(
        &mut self,
        beginning: &Beginning,
        is_used: bool,
        trust: &TrustRules,
    ) -> Result<End, Hindrance> {
        if !self.prepare(beginning, is_used).await? {
            return Ok(self.unstarted());
        }
        // New ports are chosen at most once.
        let may_move = !matches!(beginning, Beginning::Moved);
        // Another program may have taken a port while the task waited for its image and its start.
        if may_move && self.chosen_ports.iter().any(|port| !self.runtime.can_listen(*port)) {
            return Ok(End::PortTaken);
        }
        // After a reboot, the address may be about to appear.
        if !beginning.has_run()
            && let Some(error) = self.host_ports.foreign_address(&self.views.peek())
        {
            return Err(error.into());
        }
        if let Some(error) = self.host_ports.conflict(&*self.runtime).await {
            return Err(error.into());
        }
        if !beginning.has_run() && !self.await_volume_record().await {
            return Ok(self.unstarted());
        }
        if !beginning.has_run() && !self.await_folder_records().await? {
            return Ok(self.unstarted());
        }
        if !self.await_shares().await? {
            return Ok(self.unstarted());
        }
        // The images were verified before the wait for a restart delay or a predecessor, which can be long.
        if self.has_other_trust(trust) {
            return Err(Hindrance::Waits(
                Awaited::Image,
                "the trust rules have changed".to_owned(),
            ));
        }
        if let Some(user) = &self.volume_gate.user {
            user.enter().map_err(|why| Hindrance::Waits(Awaited::Node, why))?;
        }
        // From here on, a conversion stops the task. An earlier one has changed its paths.
        if self.await_mirrors().await? != self.volume_gate.copies {
            return Err(Hindrance::Waits(Awaited::Node, "a volume was converted".to_owned()));
        }
        let message = if self.launch.has_pre() { PRE_RUNS } else { "starting" };
        self.post(ObservedState::Starting, message);
        let start = self.clock.now();
        let end = self.starts(self.runtime.start(self.launch.clone())).await?;
        let ports = self.launch.ports.iter().map(Port::host);
        Ok(match port_conflict::find(&end, start, ports, |port| self.runtime.can_listen(port)) {
            None => End::Over(end),
            Some(port) if may_move && self.chosen_ports.contains(&port) => End::PortTaken,
            Some(port) => End::Over(port_conflict::rejection(end, port)),
        })
    }

    /// Prepares the task and waits until it may start. Returns false if the task is told to stop first. Until
    /// then, the task binds no port and writes to no volume, so its predecessor may still run.
    async fn prepare(&mut self, beginning: &Beginning, is_used: bool) -> Result<bool, Hindrance> {
        if self.wanted() >= DesiredState::Shutdown {
            return Ok(false);
        }
        self.post(ObservedState::Preparing, "preparing");
        if is_used && let Err(failure) = self.runtime.reset(self.launch.task).await {
            let why = failure.to_line();
            return Err(match failure.is_permanent() {
                true => Hindrance::Rejects(why),
                false => Hindrance::Waits(Awaited::Node, why),
            });
        }
        let record = self.renewer.records.borrow().clone();
        if let Some(confinement) = &record.assignment.confinement
            && let Some(why) =
                self.storage.refusal(&confinement.namespace, &record.assignment.template)
        {
            return Err(Hindrance::Waits(Awaited::Disk, why));
        }
        self.await_endpoints().await;
        if !self.check_folders(beginning).await? {
            return Ok(false);
        }
        self.fill().await?;
        self.join_network()?;
        match self.order.as_ref().and_then(|it| it.spec.pod.clone()) {
            Some(pod) => self.keep_only_sandbox(&pod),
            None => self.unseal().await?,
        }
        if self.wanted() >= DesiredState::Shutdown {
            return Ok(false);
        }
        if let Some(order) = self.order.as_ref().filter(|it| it.spec.identity.is_some()) {
            let provided =
                self.identities.provide(&order.spec, Arc::make_mut(&mut self.launch)).await;
            self.presence = provided.map_err(|why| Hindrance::Waits(Awaited::Node, why))?;
        }
        let prepared = match self.runtime.prepare(self.launch.clone()).await {
            // The leader has replaced a crashed task just before the disk was found full.
            Err(swarm_runtime::Failure::DiskFull { .. }) if self.is_pinned_restart() => {
                let launch = Launch { is_restart: true, ..(*self.launch).clone() };
                self.runtime.prepare(Arc::new(launch)).await
            }
            prepared => prepared,
        };
        prepared.map_err(|failure| Hindrance::from(&failure))?;
        self.post(ObservedState::Ready, "prepared");
        self.await_turn(beginning).await;
        Ok(self.wanted() < DesiredState::Shutdown)
    }

    /// Whether the task replaces a crashed one, and no other node can take it.
    fn is_pinned_restart(&self) -> bool {
        let (view, task) = (self.views.peek(), self.launch.task);
        view.tasks.get(&task).is_some_and(|it| it.restart.attempts > 0)
            && !swarm_control::moves_if_rejected(&view, task, self.clock.now())
    }

    /// The task's volumes that have copies, once this node serves them.
    async fn await_mirrors(&self) -> Result<Vec<ObjectId>, Hindrance> {
        let Some(order) = &self.order else { return Ok(Vec::new()) };
        let record = self.renewer.records.borrow().clone();
        Box::pin(self.volume_gate.await_mirrors(&self.views, &order.volumes, &record.assignment))
            .await
    }

    /// Waits until the task may write to its volumes. Returns false if the task is told to stop first.
    async fn await_volume_record(&mut self) -> bool {
        let (gate, views) = (self.volume_gate.clone(), self.views.clone());
        if gate.is_open(&views.peek()) {
            return true;
        }
        self.post(ObservedState::Starting, AWAITS_RECORD);
        tokio::select! {
            biased;
            () = self.wait_for(DesiredState::Shutdown) => false,
            () = gate.wait(views) => true,
        }
    }

    /// Waits until the task may write to its network shares. Returns false if the task is told to stop first.
    async fn await_shares(&mut self) -> Result<bool, Hindrance> {
        let Some(mut shares) = self.shares.take() else { return Ok(true) };
        let mut desired = self.desired.clone();
        let is_unwanted =
            async { desired.wait_for(|it| *it >= DesiredState::Shutdown).await.is_ok() };
        let announce = |why: String| self.announce_wait(Awaited::Files, why);
        let acquired = tokio::select! {
            biased;
            true = is_unwanted => Ok(false),
            acquired = shares.acquire(announce) => acquired.map(|()| true),
        };
        self.shares = Some(shares);
        acquired.map_err(|why| Hindrance::Waits(Awaited::Files, why))
    }

    /// Runs the blocking operations on the task's folders; `None` if the task cannot have a folder.
    fn folder_work(&self) -> Option<Blocking> {
        let writes = |order: &&Arc<Order>| {
            let mut mounts = order.spec.program.mounts.iter();
            order.spec.standalone.is_none()
                && mounts.any(|it| matches!(&it.source, MountSource::Bind(bind) if !bind.read_only))
        };
        self.order.as_ref().filter(writes).map(|order| order.volumes.work)
    }

    /// Checks that this node still has the task's recorded folders. Returns false if the task is told to stop
    /// first.
    async fn check_folders(&mut self, beginning: &Beginning) -> Result<bool, Hindrance> {
        let Some(work) = self.folder_work() else { return Ok(true) };
        let (mut views, task) = (self.views.clone(), self.launch.task);
        // An assignment can arrive before the replica has its task, or the task's node.
        if !beginning.has_run() {
            let is_placed =
                |view: &Arc<View>| view.tasks.get(&task).is_some_and(|it| it.node.is_some());
            let is_known = async { views.wait_for(is_placed).await.is_ok() };
            tokio::select! {
                biased;
                true = is_known => {}
                () = self.wait_for(DesiredState::Shutdown) => return Ok(false),
            }
        }
        let view = self.views.peek();
        match crate::data::folders::missing(&view, task, work).await {
            None => Ok(true),
            Some(Missing::Vanished(why)) => Err(Hindrance::Waits(Awaited::Repair, why)),
            Some(Missing::Moved(why)) => Err(Hindrance::Rejects(why)),
        }
    }

    /// Waits until the cluster has recorded the folders that hold the task's slot on this node. Returns false if
    /// the task is told to stop first.
    async fn await_folder_records(&mut self) -> Result<bool, Hindrance> {
        let work = self.folder_work();
        let (Some(work), task, mut views) = (work, self.launch.task, self.views.clone()) else {
            return Ok(true);
        };
        let mut is_posted = false;
        loop {
            let view = views.newest();
            let is_open = match view.tasks.get(&task).map(|it| it.status.state) {
                Some(ObservedState::Running) => true,
                Some(_) => crate::data::folders::unrecorded(&view, task, work).await?.is_empty(),
                None => false,
            };
            if is_open {
                return Ok(true);
            }
            if !std::mem::replace(&mut is_posted, true) {
                self.post(ObservedState::Starting, AWAITS_RECORD);
            }
            tokio::select! {
                biased;
                () = self.wait_for(DesiredState::Shutdown) => return Ok(false),
                Ok(()) = views.changed() => {}
            }
        }
    }

    /// Pulls the task's image, provides its volumes, and adds the image's defaults to the launch and the probes.
    /// Returns early if the task is told to stop.
    ///
    /// # Errors
    /// The reason why the task cannot run.
    async fn fill(&mut self) -> Result<(), Hindrance> {
        let Some(order) = self.order.clone() else { return Ok(()) };
        let record = self.renewer.records.borrow().clone();
        if let Some(why) =
            self.volume_gate.transfer_wait(&self.views, &order.volumes, &record.assignment).await
        {
            return Err(Hindrance::Waits(Awaited::Node, why));
        }
        self.volume_gate.copies = self.await_mirrors().await?;
        let recorded = self.volume_gate.recorded(&self.views.peek());
        if let Some(volume) = order.volumes.first_missing(&order.spec, recorded).await {
            let service = self.views.peek().services.get(&record.assignment.service).cloned();
            let namespace = service.map(|it| it.spec.namespace.clone()).unwrap_or_default();
            let why =
                swarm_data::lost_data::vanished(&namespace, &volume, &self.launch.service_name);
            return Err(Hindrance::Waits(Awaited::Repair, why));
        }
        let progress: Progress = {
            let (board, since, task) = (self.board.clone(), self.clock.now(), self.launch.task);
            let error = self.waited_for.clone();
            Arc::new(move |text: String| {
                let status = TaskStatus::new(ObservedState::Preparing, since, &text);
                board.post(task, TaskStatus { error: error.clone(), ..status });
            })
        };
        let (launch, probes) = (self.launch.clone(), self.probes.clone());
        let ready = tokio::select! {
            ready = Box::pin(order.fill(&launch, &probes, progress)) => ready?,
            () = self.wait_for(DesiredState::Shutdown) => return Ok(()),
        };
        self.take(ready);
        Ok(())
    }

    /// Waits until the proxy has opened the task's endpoints, and adds them to the task's environment. An endpoint
    /// is a loopback address at which the task reaches a service in its networks. Returns early if the task is
    /// told to stop.
    async fn await_endpoints(&mut self) {
        let (Some(proxy), task) = (self.proxy.clone(), self.launch.task) else { return };
        self.post(ObservedState::Preparing, "waiting for the endpoints of its networks");
        let variables = tokio::select! {
            variables = proxy.variables_of(task) => variables,
            () = self.wait_for(DesiredState::Shutdown) => return,
        };
        let env = &mut Arc::make_mut(&mut self.launch).env;
        env.retain(|(name, _value)| !variables.contains_key(name));
        env.extend(variables);
    }

    /// Puts the newest configs, and the contents of the task's secrets, into the launch.
    ///
    /// # Errors
    /// The name of a missing secret, and the reason.
    async fn unseal(&mut self) -> Result<(), Hindrance> {
        loop {
            // Pulling an image takes time. Meanwhile, the cluster may have removed older versions of configs and
            // secrets.
            if let Some(Newest { launch, secrets, .. }) = self.renewer.newest()? {
                let Launch { configs, files_version, .. } = launch;
                let launch = Launch::clone(&self.launch);
                self.launch = Arc::new(Launch { configs, files_version, ..launch });
                self.secrets = secrets;
            }
            if self.secrets.is_empty() {
                return Ok(());
            }
            match self.store.files(&self.secrets).await {
                Err(_outdated) if self.renewer.has_changed() => {}
                Err(why) => return Err(why),
                Ok(secrets) => {
                    self.launch = Arc::new(Launch { secrets, ..Launch::clone(&self.launch) });
                    return Ok(());
                }
            }
        }
    }
}

/// Whether `task` has no restart delay, and only waits for an earlier task of its slot to end.
fn awaits_predecessor(view: &View, task: TaskId) -> bool {
    view.tasks.get(&task).filter(|task| task.not_before.is_none()).is_some_and(|task| {
        view.tasks_in(task.service, task.slot)
            .any(|other| other.id != task.id && other.holds_node())
    })
}

/// The rest of the restart delay of `task`; `None` if it has none, or if it waits for more than its delay. A wrong
/// clock does not make the delay longer.
fn rest_of_delay(view: &View, task: TaskId, now: Timestamp) -> Option<Duration> {
    let task = view.tasks.get(&task).filter(|task| task.is_active())?;
    let mut slot = view.tasks_in(task.service, task.slot);
    let is_alone = slot.all(|other| other.id == task.id || !other.holds_node());
    Some(task.not_before.filter(|_end| is_alone)?.since(now.max(task.meta.created_at)))
}
