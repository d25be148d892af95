//! A run that is not live is read again once its files have changed, so that an open page follows a resume.

use super::source::Source;
use axum::extract::FromRef;
use quorum_store::rundir::LEDGER;
use quorum_store::rundir::compared::COMPARE;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

type Load = Box<dyn Fn() -> Option<Arc<Source>> + Send>;

/// When each file that a source is made from was last written.
type Stamp = [Option<SystemTime>; 3];

struct Reloader {
    load: Load,
    stamp: Stamp,
}

/// The current [`Source`] of a run. Cheap to clone.
#[derive(Clone)]
pub struct WatchedRun {
    source: Arc<Mutex<Arc<Source>>>,
    reloader: Option<Arc<Mutex<Reloader>>>,
}

impl From<Arc<Source>> for WatchedRun {
    fn from(source: Arc<Source>) -> Self {
        Self { source: Arc::new(Mutex::new(source)), reloader: None }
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
        let reloader = Reloader { load: Box::new(move || load().ok()), stamp };
        Ok(Self { reloader: Some(Arc::new(Mutex::new(reloader))), ..source.into() })
    }

    pub fn source(&self) -> Arc<Source> {
        self.source.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The source, after it has been brought up to date.
    pub(super) async fn refresh(&self) -> Arc<Source> {
        if self.reloader.is_some() {
            let run = self.clone();
            let _ = quorum_cluster::network::blocking(move || run.reload()).await;
        }
        self.source()
    }

    fn reload(&self) -> Option<()> {
        // While one request reads the run, the others get it as it was.
        let mut reloader = self.reloader.as_ref()?.try_lock().ok()?;
        let stamp = read_stamp(Path::new(&self.source().run_dir));
        if stamp != reloader.stamp {
            let source = (reloader.load)()?;
            *self.source.lock().unwrap_or_else(PoisonError::into_inner) = source;
            reloader.stamp = stamp;
        }
        Some(())
    }
}

fn read_stamp(dir: &Path) -> Stamp {
    // A reader leaves an empty write-ahead log.
    let read_time = |name: &str| dir.join(name).metadata().ok().filter(|file| file.len() > 0)?.modified().ok();
    [LEDGER, &format!("{LEDGER}-wal"), COMPARE].map(read_time)
}
