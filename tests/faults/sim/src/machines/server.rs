//! The start of a process, in the order of the server's `serve`.

use std::rc::Rc;
use std::sync::Arc;

use config::{Config, member_options};
use datadir::boot::{BootError, BootOptions, BootedMember};
use datadir::joining::{FirstStart, Record};
use operator::Machine;

use super::member::Member;
use super::requests::Response;
use super::tasks::Tasks;
use super::transport::DIAL_INTERVAL;
use super::world::Pid;

/// The real size would only cost time.
const SEGMENT_BYTES: u64 = 64 << 10;

impl Tasks {
    pub fn start_server(&self, machine: Machine, host: Machine, config: Rc<Config>) -> Pid {
        let pid = self.world().add_process(machine, host, config.clone());
        let tasks = self.clone();
        self.spawn(Some(pid), async move {
            if let Err(cause) = tasks.serve(pid, config).await {
                tasks.world().fail(pid, cause);
            }
        });
        pid
    }

    /// Replaces a process by a new one with the same arguments.
    pub fn start_anew(&self, pid: Pid) {
        let arguments = self.world().process(pid).map(|process| (process.host, process.config.clone()));
        let Some((host, config)) = arguments else { return };
        self.world().kill(pid.machine);
        self.start_server(pid.machine, host, config);
    }

    async fn serve(&self, pid: Pid, config: Rc<Config>) -> Response<()> {
        let joins = !config.automation.join_urls.is_empty();
        let has_log = self.world().directory(pid.machine).has_log();
        let first_start = if joins && !has_log { Some(self.enter(pid).await?) } else { None };
        let booted = match self.boot(pid, &config, first_start) {
            Ok(booted) => booted,
            Err(BootError::Removed) => {
                self.world().leave_cluster(pid);
                return Ok(());
            }
            Err(error) => return Err(error.to_string()),
        };
        if joins {
            self.refuse_copy(pid, &booted).await?;
        }
        self.world().directory(pid.machine).record = Record::default();
        // The real server first listens for calls of a working majority. This one behaves as if it had heard none.
        if config.force_new_cluster {
            self.world().forced.insert(booted.member_id);
        }
        let member = Member::new(booted, &config, &self.world().directory(pid.machine).settings);
        self.world().process(pid).expect("it runs this task").member = Some(member);
        self.world().dial_peers(pid);
        self.world().flush(pid);
        self.spawn_job(pid, &config, Tasks::keep_dialing);
        self.start_autopilot(pid, &config);
        if joins {
            self.spawn_job(pid, &config, Tasks::follow_up);
            self.spawn_job(pid, &config, Tasks::look_for_other_clusters);
        }
        Ok(())
    }

    /// A job ends with an error only if its member has stopped.
    pub fn spawn_job(
        &self,
        pid: Pid,
        config: &Rc<Config>,
        job: impl AsyncFnOnce(&Tasks, Pid, &Config) -> Response<()> + 'static,
    ) {
        let tasks = self.clone();
        let config = config.clone();
        self.spawn(Some(pid), async move { drop(job(&tasks, pid, &config).await) });
    }

    fn boot(&self, pid: Pid, config: &Config, first_start: Option<FirstStart>) -> Result<BootedMember, BootError> {
        let mut world = self.world();
        let disk = Arc::new(world.directory(pid.machine).disk.clone());
        let options = member_options::boot_options(config, disk, world.rng.next_u64()).expect("the flags were checked");
        let mut options = BootOptions { wal_segment_bytes: SEGMENT_BYTES, ..options };
        if let Some(start) = first_start {
            options.initial_cluster = start.members;
            options.initial_cluster_token = start.token;
            options.join = start.existing;
        }
        datadir::boot::boot(options, world.processes[&pid.machine].clock.read(world.schedule.now()))
    }

    async fn keep_dialing(&self, pid: Pid, _: &Config) -> Response<()> {
        loop {
            self.sleep(DIAL_INTERVAL).await;
            self.world().dial_peers(pid);
        }
    }
}
