//! Ownership of a run directory across machines, since file locks may not work on a shared file system.
//! The owner renews `owner.json` every few seconds. Another machine takes over only once the file is stale,
//! and an owner stops if the file names another coordinator.

use super::files::{OWNER, Presence};
use quorum_cluster::os;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{Duration, Instant};

/// The renewal interval, and the time without renewal after which the owner counts as dead.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pace {
    pub renew: Duration,
    pub stale: Duration,
}

impl Pace {
    /// `stale` outlasts a shared file system's attribute cache, but is short enough for a user to wait.
    pub(crate) const USUAL: Self = Self { renew: Duration::from_secs(2), stale: Duration::from_secs(15) };
}

/// A coordinator as it is written into the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub host: String,
    pub pid: u32,
    /// The kernel's boot id. Processes with the same one share file locks.
    boot: String,
    /// Unique to this process start.
    nonce: String,
    /// Rises with every renewal.
    beat: u64,
}

impl Owner {
    /// This process.
    pub fn own() -> Self {
        let host = std::env::var("SLURMD_NODENAME").unwrap_or_else(|_| os::hostname());
        let pid = std::process::id();
        let nonce = format!("{:016x}", RandomState::new().hash_one(pid));
        // Without a boot id, every other owner counts as being on another machine.
        let boot = os::boot_id().unwrap_or_else(|| nonce.clone());
        Self { host, pid, boot, nonce, beat: 0 }
    }

    #[cfg(test)]
    fn elsewhere(host: &str) -> Self {
        Self { host: host.into(), boot: host.into(), ..Self::own() }
    }
}

/// Why a directory could not be acquired.
#[derive(Debug)]
pub(crate) enum Denied {
    Held(Owner),
    Io(PathBuf, io::Error),
}

/// The right to drive a directory, renewed until it is dropped.
#[derive(Debug)]
pub(crate) struct Ownership {
    lost: Arc<Mutex<Option<String>>>,
    /// Dropped to end the thread.
    stop: Option<mpsc::Sender<()>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Ownership {
    /// Takes `dir`; waits until a former owner on another machine has been silent for long enough.
    pub fn take(dir: &Path, own: Owner, pace: Pace) -> Result<Self, Denied> {
        let path = dir.join(OWNER);
        let failed = |e| Denied::Io(path.clone(), e);
        if !create(&path, &own).map_err(failed)? {
            let before = settled(&path, &own, pace)?;
            replace(&path, &own).map_err(failed)?;
            if before {
                // Two coordinators may have found the file stale. The later writer wins.
                std::thread::sleep(pace.renew / 2);
            }
            match read(&path).map_err(failed)? {
                Some(now) if now.nonce != own.nonce => return Err(Denied::Held(now)),
                _ => {}
            }
        }
        let lost = Arc::new(Mutex::new(None));
        let (stop, stopped) = mpsc::channel();
        let thread_lost = lost.clone();
        let thread_dir = dir.to_path_buf();
        let spawned = std::thread::Builder::new()
            .name("owner".into())
            .spawn(move || renew(&thread_dir, own, pace, &stopped, &thread_lost));
        let thread = spawned.map_err(|e| Denied::Io(dir.join(OWNER), e))?;
        Ok(Self { lost, stop: Some(stop), thread: Some(thread) })
    }

    /// Why ownership was lost, if it was.
    pub fn lost(&self) -> Option<String> {
        self.lost.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Ownership {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported any panic.
            let _ = thread.join();
        }
    }
}

/// Waits until the file is stale, and fails if it is renewed. Returns false only if its owner was on this machine.
fn settled(path: &Path, own: &Owner, pace: Pace) -> Result<bool, Denied> {
    let failed = |e| Denied::Io(path.to_path_buf(), e);
    let Some(first) = read(path).map_err(failed)? else { return Ok(true) };
    if first.boot == own.boot {
        // We hold the file lock, so an owner on this machine must be gone.
        return Ok(false);
    }
    let began = Instant::now();
    while began.elapsed() < pace.stale {
        std::thread::sleep(pace.renew / 4);
        match read(path).map_err(failed)? {
            Some(now) if now != first => return Err(Denied::Held(now)),
            Some(_) => {}
            None => return Ok(true),
        }
    }
    Ok(true)
}

fn renew(dir: &Path, mut own: Owner, pace: Pace, stopped: &mpsc::Receiver<()>, lost: &Mutex<Option<String>>) {
    let path = &dir.join(OWNER);
    let lose = |reason| *lost.lock().unwrap_or_else(PoisonError::into_inner) = Some(reason);
    let mut presence = Presence::default();
    presence.missing(dir);
    while let Err(mpsc::RecvTimeoutError::Timeout) = stopped.recv_timeout(pace.renew) {
        if let Some(name) = presence.missing(dir) {
            let dir = dir.display();
            return lose(format!(
                "run directory {dir} was removed or moved during the run ({name} is missing); put it back, or start a \
                 new run"
            ));
        }
        match read(path) {
            Ok(Some(now)) if now.nonce != own.nonce => {
                let host = now.host;
                let pid = now.pid;
                return lose(format!("the run directory was taken over by a coordinator on {host} (process {pid})"));
            }
            Ok(_) => {
                own.beat += 1;
                // A full disk may refuse a new file but allow an overwrite.
                // If both fail, the ledger soon reports the problem.
                let _ = replace(path, &own).or_else(|_| overwrite(path, &own));
            }
            Err(e) => tracing::warn!("{}: {e}", path.display()),
        }
    }
    if read(path).is_ok_and(|now| now.is_some_and(|now| now.nonce == own.nonce)) {
        let _ = fs::remove_file(path);
    }
}

/// Returns `None` if the file is missing or unparsable.
fn read(path: &Path) -> io::Result<Option<Owner>> {
    match fs::read(path) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}

/// Returns false if the file already exists.
fn create(path: &Path, own: &Owner) -> io::Result<bool> {
    match OpenOptions::new().write(true).create_new(true).open(path) {
        Ok(mut file) => fill(&mut file, own).and_then(|()| file.sync_all()).map(|()| true),
        Err(e) if e.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(e) => Err(e),
    }
}

fn replace(path: &Path, own: &Owner) -> io::Result<()> {
    let temporary = path.with_extension(format!("{}.tmp", own.nonce));
    quorum_core::durable::write_via(&temporary, path, |file| fill(file, own))
}

/// Overwrites the file in place with one write, which needs no new disk space.
fn overwrite(path: &Path, own: &Owner) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    let text = serde_json::to_string(own).map_err(io::Error::other)?;
    let width = usize::try_from(file.metadata()?.len()).unwrap_or(0);
    file.write_all_at(format!("{text:width$}").as_bytes(), 0)?;
    file.sync_all()
}

fn fill(file: &mut File, own: &Owner) -> io::Result<()> {
    let text = serde_json::to_string(own).map_err(io::Error::other)?;
    file.write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUICK: Pace = Pace { renew: Duration::from_millis(40), stale: Duration::from_millis(400) };

    fn host(denied: Denied) -> String {
        match denied {
            Denied::Held(owner) => owner.host,
            Denied::Io(path, e) => panic!("{}: {e}", path.display()),
        }
    }

    #[test]
    fn a_living_owner_on_another_machine_keeps_its_directory() {
        let tmp = tempfile::tempdir().unwrap();
        let held = Ownership::take(tmp.path(), Owner::elsewhere("a"), QUICK).unwrap();
        assert_eq!(host(Ownership::take(tmp.path(), Owner::elsewhere("b"), QUICK).unwrap_err()), "a");
        assert_eq!(held.lost(), None);
        drop(held);
        let began = Instant::now();
        drop(Ownership::take(tmp.path(), Owner::elsewhere("b"), QUICK).unwrap());
        assert!(began.elapsed() < QUICK.stale, "a clean end leaves nothing to wait for");
    }

    #[test]
    fn an_owner_on_a_full_disk_keeps_its_directory() {
        let tmp = tempfile::tempdir().unwrap();
        let own = Owner::elsewhere("a");
        // Block the temporary file, as a full disk would.
        fs::create_dir(tmp.path().join(OWNER).with_extension(format!("{}.tmp", own.nonce))).unwrap();
        let held = Ownership::take(tmp.path(), own, QUICK).unwrap();
        assert_eq!(host(Ownership::take(tmp.path(), Owner::elsewhere("b"), QUICK).unwrap_err()), "a");
        assert_eq!(held.lost(), None);
    }

    #[test]
    fn a_dead_owner_is_succeeded_after_a_while_and_stops_if_it_was_only_asleep() {
        let tmp = tempfile::tempdir().unwrap();
        let asleep = Pace { renew: Duration::from_millis(900), ..QUICK };
        let first = Ownership::take(tmp.path(), Owner::elsewhere("a"), asleep).unwrap();
        let began = Instant::now();
        let second = Ownership::take(tmp.path(), Owner::elsewhere("b"), QUICK).unwrap();
        assert!(began.elapsed() >= QUICK.stale);
        std::thread::sleep(Duration::from_millis(1000));
        assert!(first.lost().unwrap().contains("taken over by a coordinator on b"));
        drop(first);
        assert_eq!(second.lost(), None);
        assert_eq!(read(&tmp.path().join(OWNER)).unwrap().unwrap().host, "b", "the loser leaves the file alone");
    }

    #[test]
    fn of_two_that_start_at_once_one_gets_it() {
        let tmp = tempfile::tempdir().unwrap();
        fs::write(tmp.path().join(OWNER), serde_json::to_string(&Owner::elsewhere("dead")).unwrap()).unwrap();
        let start = |name: &'static str| {
            let dir = tmp.path().to_path_buf();
            std::thread::spawn(move || Ownership::take(&dir, Owner::elsewhere(name), QUICK))
        };
        let results = ["a", "b", "c"].map(start).map(|t| t.join().unwrap());
        assert_eq!(results.iter().filter(|r| r.is_ok()).count(), 1, "{results:?}");
    }

    #[test]
    fn a_dead_owner_of_this_machine_is_succeeded_at_once() {
        let tmp = tempfile::tempdir().unwrap();
        fs::write(tmp.path().join(OWNER), serde_json::to_string(&Owner::own()).unwrap()).unwrap();
        let began = Instant::now();
        drop(Ownership::take(tmp.path(), Owner::own(), Pace::USUAL).unwrap());
        assert!(began.elapsed() < Duration::from_secs(1));
        fs::write(tmp.path().join(OWNER), "").unwrap();
        drop(Ownership::take(tmp.path(), Owner::own(), QUICK).unwrap());
    }
}
