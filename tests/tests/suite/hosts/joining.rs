//! The join lines: whom they let in, whom they refuse, and where their secrets go.

use super::{AT_ONCE, LIMIT, Site, assert_succeeds, train_locally};
use quorum_tests::{Cluster, get};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

fn read_all_files(dir: &Path) -> String {
    let read_entry = |entry: std::fs::DirEntry| match std::fs::read(entry.path()) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Err(_) => read_all_files(&entry.path()),
    };
    std::fs::read_dir(dir).unwrap().flatten().map(read_entry).collect()
}

#[test]
fn the_lines_train_the_weights_of_a_local_run_and_their_secrets_stay_in_private_files() {
    let site = Site::new();
    let coordinator = site.start(&mut site.make_training());
    let worker = site.join("rollout-worker");
    let address = format!("https://localhost:{}", site.grpc_port);
    let from_file = format!("learner --coordinator {address} --secret-file state/quorum/cluster/learner.secret");
    let learner = site.run_line("learner", &from_file);
    assert_eq!(&coordinator.finish(LIMIT)["weights_sha256"], train_locally());
    assert_succeeds(worker);
    assert_succeeds(learner);

    let mut public = read_all_files(&site.path("run"));
    for log in ["run.log", "learner.log", "rollout-worker.log"] {
        public += &std::fs::read_to_string(site.path(log)).unwrap();
    }
    assert!(public.contains(site.locate_join_file().to_str().unwrap()));
    for role in ["worker", "learner", "viewer"] {
        let secret = site.read_secret(role);
        assert!(!public.contains(secret.rsplit('_').next().unwrap()), "the {role}'s secret has leaked");
    }
    for file in std::fs::read_dir(site.path("state/quorum/cluster")).unwrap().flatten() {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0, "{file:?}");
    }
}

#[test]
fn a_member_with_the_wrong_credentials_is_refused_at_once_in_plain_words() {
    let site = Site::new();
    let coordinator = site.start(&mut site.make_training());
    let other_site = Site::new();
    drop(other_site.start(&mut other_site.make_training()));

    let line = site.read_line("rollout-worker");
    let secret = site.read_secret("worker");
    let (pin, _) = secret.rsplit_once('_').unwrap();
    let without_secret = line.split_once(' ').unwrap().1;
    let cases = [
        (line.replace(&secret, &format!("{pin}_{}", "0".repeat(32))), "the secret is wrong"),
        (line.replace("rollout-worker", "learner"), "a worker's secret"),
        (line.replace(&secret, &site.read_secret("viewer")), "a viewer's secret"),
        (line.replace(&secret, &other_site.read_secret("worker")), "from another CA"),
        (line.replace(&secret, &secret[..60]), "secret"),
        (line.replace("https://", "http://"), "https://"),
        (without_secret.to_owned(), "secret"),
        (without_secret.replace("https://", "http://"), "join with its secret"),
    ];
    for (number, (line, cause)) in cases.iter().enumerate() {
        let mut member = site.run_line(&format!("member-{number}"), line);
        assert!(!member.status(AT_ONCE).success());
        assert!(member.log().contains(cause), "{line}\n{}", member.log());
        assert!(!member.log().contains(&secret), "{}", member.log());
    }
    assert!(coordinator.log().contains("was refused: the secret is wrong"), "{}", coordinator.log());
}

#[test]
fn a_secret_opens_its_own_run_even_after_a_resume_and_no_later_one() {
    let site = Site::new();
    let first = site.start(&mut site.make_training());
    let line = site.read_line("rollout-worker");
    first.kill();
    std::fs::remove_file(site.locate_join_file()).unwrap();
    let resumed = site.resume("run");
    resumed.wait_for("the join lines", LIMIT, |_| site.locate_join_file().exists().then_some(()));
    assert_eq!(site.read_line("rollout-worker"), line);
    resumed.kill();

    std::fs::remove_dir_all(site.path("run")).unwrap();
    let _next = site.start(&mut site.make_training());
    let mut worker = site.run_line("worker", &line);
    assert!(!worker.status(AT_ONCE).success());
    assert!(worker.log().contains("belongs to another run"), "{}", worker.log());
}

#[test]
fn a_worker_cannot_take_the_learners_name() {
    let site = Site::new();
    let coordinator = site.start(&mut site.make_training());
    let learner = site.run_line("learner", &format!("{} --id same", site.read_line("learner")));
    learner.wait_for("the model", LIMIT, |_| learner.log().contains("learner ready").then_some(()));
    let namesake = site.run_line("namesake", &format!("{} --id same", site.read_line("rollout-worker")));
    namesake.wait_for("the refusal", LIMIT, |_| namesake.log().contains("another --id").then_some(()));

    // These two also relay weights to each other, if the second is quick enough.
    let _workers = ["first", "second"].map(|name| site.run_line(name, &site.read_line("rollout-worker")));
    assert_eq!(&coordinator.finish(LIMIT)["weights_sha256"], train_locally());
    assert_succeeds(learner);
}

#[test]
fn a_members_fatal_error_reaches_the_coordinators_terminal() {
    let site = Site::new();
    let coordinator = site.start(&mut site.make_training());
    let _learner = site.join("learner");
    let broken_server = "--engine-url http://127.0.0.1:9 --engine-launch 'sh -c \"exit 3\"' --id broken";
    let mut worker = site.run_line("worker", &format!("{} {broken_server}", site.read_line("rollout-worker")));
    assert!(!worker.status(LIMIT).success());

    let is_reported = |line: &str| line.contains("`broken` on ") && line.contains("exit status: 3");
    coordinator.wait_for("the error", AT_ONCE, |_| coordinator.log().lines().any(is_reported).then_some(()));
}

#[test]
fn one_page_has_the_metrics_of_every_member_once() {
    let site = Site::new();
    let coordinator = site.start(&mut site.make_training());
    let _learner: Cluster = site.run_line("learner", &format!("{} --id only", site.read_line("learner")));

    let read_series = |path: &str| -> Vec<String> {
        let page = get(&format!("http://127.0.0.1:{}{path}", site.http_port)).text().unwrap();
        page.lines().filter(|line| line.contains("instance_id=\"only\"")).map(str::to_owned).collect()
    };
    let series = coordinator.wait_for("the learner's metrics", LIMIT, |_| {
        Some(read_series("/metrics/all")).filter(|series| !series.is_empty())
    });
    let names: std::collections::BTreeSet<_> = series.iter().map(|line| line.rsplit_once(' ').unwrap().0).collect();
    assert_eq!(names.len(), series.len(), "{series:#?}");
    // Those who scrape `/metrics` find the members through `/sd`.
    assert!(read_series("/metrics").iter().all(|line| line.starts_with("quorum_coordinator_")));
}
