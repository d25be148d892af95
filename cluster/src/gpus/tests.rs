use super::survey::survey;
use super::*;

const T4: &str = "0, GPU-7a0c1f52-0000, Tesla T4, 15360, 15095, 7.5, 580.82.07, [N/A], Default\n";
const UNEQUAL: &str = "0, GPU-11111111-aaaa, NVIDIA GeForce RTX 3060, 12288, 12037, 8.6, 580.65.06, [N/A], Default
1, GPU-22222222-bbbb, NVIDIA GeForce RTX 4090, 24564, 24080, 8.9, 580.65.06, [N/A], Default\n";
const MIG: &str = "0, GPU-5d5ba0d6-d33d, NVIDIA A100-SXM4-80GB, [Insufficient Permissions], \
                   [Insufficient Permissions], 8.0, 580.65.06, Enabled, Default\n";
const MIG_LISTING: &str = "GPU 0: NVIDIA A100-SXM4-80GB (UUID: GPU-5d5ba0d6-d33d)
  MIG 3g.40gb     Device  0: (UUID: MIG-c6d4f1ef-42e4)
  MIG 1g.10gb+me  Device  1: (UUID: MIG-cba663e8-9bed)\n";

fn find(table: &str, visible: Option<&str>) -> Result<Vec<Card>, String> {
    survey(|arguments| Ok(if arguments == ["-L"] { MIG_LISTING } else { table }.to_owned()), visible)
}

fn list_uuids(table: &str, visible: &str) -> Vec<String> {
    find(table, Some(visible)).unwrap().into_iter().map(|card| card.uuid).collect()
}

#[test]
fn a_card_has_its_memory_and_its_number_formats() {
    let cards = find(T4, None).unwrap();
    assert_eq!(describe_cards(&cards), "1 × Tesla T4 (15 GiB)");
    assert_eq!((cards[0].total, cards[0].free), (15360 << 20, 15095 << 20));
    assert_eq!((cards[0].has_bf16(), cards[0].find_fault()), (false, None));
    assert!(find(&T4.replace("Default", "Exclusive_Process"), None).unwrap()[0].is_exclusive);

    let cards = find(UNEQUAL, None).unwrap();
    assert!(cards[0].has_bf16() && !cards[0].can_train_with(&cards[1]) && cards[1].can_train_with(&cards[1]));
}

#[test]
fn visible_devices_are_numbers_or_uuids() {
    assert_eq!(list_uuids(UNEQUAL, "1,0"), ["GPU-22222222-bbbb", "GPU-11111111-aaaa"]);
    assert_eq!(list_uuids(UNEQUAL, "GPU-2222"), ["GPU-22222222-bbbb"]);
    assert_eq!(list_uuids(UNEQUAL, "0,-1,1"), ["GPU-11111111-aaaa"]);
    assert!(list_uuids(UNEQUAL, "").is_empty() && list_uuids(UNEQUAL, "-1").is_empty());
    assert_eq!(find(UNEQUAL, Some("1")).unwrap()[0].label(), "cuda:0 (NVIDIA GeForce RTX 4090)");
    assert!(find(UNEQUAL, Some("2")).unwrap_err().contains("CUDA_VISIBLE_DEVICES names `2`"));
}

#[test]
fn mig_instances_are_cards_that_train_alone() {
    let cards = find(MIG, None).unwrap();
    let names = "1 × NVIDIA A100-SXM4-80GB MIG 3g.40gb (38 GiB) and 1 × NVIDIA A100-SXM4-80GB MIG 1g.10gb+me (9 GiB)";
    assert_eq!(describe_cards(&cards), names);
    assert!(!cards[0].can_train_with(&cards[1]) && cards[1].can_train_with(&cards[1]));
    assert_eq!(list_uuids(MIG, "MIG-cba663e8-9bed"), ["MIG-cba663e8-9bed"]);
    assert_eq!(list_uuids(MIG, "0"), ["MIG-c6d4f1ef-42e4"]);
}

#[test]
fn a_card_that_cannot_be_used_says_why() {
    let fault = |from, to| find(&T4.replace(from, to), None).unwrap()[0].find_fault().unwrap();
    assert!(fault("15095", "3000").starts_with("cuda:0 (Tesla T4) is in use: 2.9 of 15 GiB are free"));
    assert!(fault("580.82.07", "550.54.15").contains("has driver 550.54.15; install NVIDIA's driver 580"));
    assert!(fault("7.5", "7.0").contains("compute capability 7.0"));
    assert!(fault("15360", "[N/A]").contains("does not report its memory"));
}

#[test]
fn a_failing_nvidia_smi_is_explained() {
    assert_eq!(survey(|_| Err("No devices were found".into()), None), Ok(Vec::new()));
    let only_version = |arguments: &[&str]| match arguments[0] {
        "--query-gpu=driver_version" => Ok("470.57.02\n".to_owned()),
        _ => Err("Field \"compute_cap\" is not a valid field to query.".to_owned()),
    };
    assert!(survey(only_version, None).unwrap_err().contains("this machine has driver 470.57.02"));
    assert!(survey(|_| Err("Driver/library version mismatch".into()), None).unwrap_err().contains("mismatch"));
    assert!(find("0, GPU-$(x), T4, 1, 1, 7.5, 580, [N/A], Default", None).unwrap_err().contains("cannot read"));
}

#[test]
fn each_server_gets_a_gpu_and_a_port_of_its_own() {
    assert_eq!(assign_gpu("vllm serve m", Some("GPU-1")), "export CUDA_VISIBLE_DEVICES=GPU-1; vllm serve m");
    assert_eq!(assign_gpu("CUDA_VISIBLE_DEVICES={gpu} x", Some("GPU-1")), "CUDA_VISIBLE_DEVICES=GPU-1 x");
    assert_eq!(assign_gpu("CUDA_VISIBLE_DEVICES=3 x", None), "CUDA_VISIBLE_DEVICES=3 x");
    let urls = std::collections::BTreeSet::from_iter(find_free_urls(8).unwrap());
    assert_eq!(urls.len(), 8);
}

#[test]
fn a_server_leaves_room_for_a_desktop_and_keeps_the_users_flags() {
    let cards = find(&T4.replace("15095", "12900"), None).unwrap();
    assert_eq!(cards[0].find_fault(), None);
    let complete = |command| format_server_command(Some(command), &cards);
    let added = "--gpu-memory-utilization 0.75 --limit-mm-per-prompt.video 0 --mm-processor-cache-gb 0";
    assert_eq!(complete("vllm serve m --enforce-eager"), Ok(format!("vllm serve m --enforce-eager {added}")));
    let own = "vllm serve m --gpu_memory_utilization=0.5 --limit-mm-per-prompt.image 2 --mm-processor-cache-gb 1";
    assert_eq!(complete(own).unwrap(), own);
    assert!(complete("vllm serve m -tp 2").unwrap_err().contains("one GPU"));

    let busy = find(&T4.replace("15095", "9000"), None).unwrap();
    assert!(busy[0].is_in_use() && pick_cards(&busy, &[0]).is_ok());
}
