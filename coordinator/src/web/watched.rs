//! A run that is not live is read again once its files have changed, so that an open page follows a resume.

use super::source::Source;
use axum::extract::FromRef;
use quorum_store::rundir::LEDGER;
use quorum_store::rundir::compared::COMPARE;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

type Load = Box<dyn Fn() -> Option<Arc<Source>> + Send>;

/// When each file that a source is made from was last written.
type Stamp = [Option<SystemTime>; 3];

/// A run as it was read.
struct Reading {
    source: Arc<Source>,
    stamp: Stamp,
}

/// The current [`Source`] of a run. Cheap to clone.
#[derive(Clone)]
pub struct WatchedRun {
    reading: Arc<Mutex<Reading>>,
    load: Option<Arc<Mutex<Load>>>,
}

impl From<Arc<Source>> for WatchedRun {
    fn from(source: Arc<Source>) -> Self {
        Self { reading: Arc::new(Mutex::new(Reading { source, stamp: Stamp::default() })), load: None }
    }
}

impl FromRef<WatchedRun> for Arc<Source> {
    fn from_ref(run: &WatchedRun) -> Self {
        run.source()
    }
}

impl WatchedRun {
    /// Calls `load` now, and again whenever the run in `dir` has changed.
    ///
    /// # Errors
    /// That of the first call. After a later failure, the run stays as it was read last.
    pub fn open<E>(dir: &Path, load: impl Fn() -> Result<Arc<Source>, E> + Send + 'static) -> Result<Self, E> {
        let stamp = read_stamp(dir);
        let source = load()?;
        let load: Load = Box::new(move || load().ok());
        Ok(Self { reading: Arc::new(Mutex::new(Reading { source, stamp })), load: Some(Arc::new(Mutex::new(load))) })
    }

    pub fn source(&self) -> Arc<Source> {
        self.lock_reading().source.clone()
    }

    /// The Unix time of the newest write that the source includes. `None` for a live run.
    pub(super) fn find_modified(&self) -> Option<f64> {
        let newest = self.lock_reading().stamp.into_iter().flatten().max()?;
        Some(newest.duration_since(UNIX_EPOCH).ok()?.as_secs_f64())
    }

    fn lock_reading(&self) -> MutexGuard<'_, Reading> {
        self.reading.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The source, after it has been brought up to date.
    pub(super) async fn refresh(&self) -> Arc<Source> {
        if self.load.is_some() {
            let run = self.clone();
            let _ = quorum_cluster::network::blocking(move || run.reload()).await;
        }
        self.source()
    }

    fn reload(&self) -> Option<()> {
        // While one request reads the run, the others get it as it was.
        let load = self.load.as_ref()?.try_lock().ok()?;
        let stamp = read_stamp(Path::new(&self.source().run_dir));
        if stamp != self.lock_reading().stamp {
            let source = load()?;
            *self.lock_reading() = Reading { source, stamp };
        }
        Some(())
    }
}

fn read_stamp(dir: &Path) -> Stamp {
    // A reader leaves an empty write-ahead log.
    let read_time = |name: &str| dir.join(name).metadata().ok().filter(|file| file.len() > 0)?.modified().ok();
    [LEDGER, &format!("{LEDGER}-wal"), COMPARE].map(read_time)
}
