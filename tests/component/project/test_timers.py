"""Every timer, expiry and counter that a long job meets, with the tests in which it elapses on a healthy job.

`make soak` lets all of them run at once, in real pods. A field of a job, or a time in a rendered object, fails the test
here until it has a row.
"""

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
MONTH = "test_a_month_changes_nothing_but_the_progress"
PROBES = "test_every_probe_and_scrape_succeeds_without_a_token"

TIMERS = {
    # Kubernetes
    "probes of the roles: periodSeconds, timeoutSeconds, failureThreshold": (
        PROBES,
        "test_the_liveness_probe_reveals_nothing_and_only_fails_while_the_engine_hangs",
    ),
    "the servers' liveness probe, beside the timeoutSeconds of a weight sync": (
        "test_liveness_probe_detects_an_nccl_hang_but_allows_a_slow_sync",
    ),
    "the learner's Job: its own backoffLimit and ttlSecondsAfterFinished": (
        MONTH,
        "test_an_operator_keeps_the_servers_and_the_failed_pod_through_a_restart",
    ),
    # The operator
    "the operator's probes": ("test_a_job_goes_through_its_phases_to_the_end_and_frees_what_it_held",),
    "its watches, which end every five minutes": (
        "test_watches_and_requests_go_on_whenever_their_token_is_replaced",
        "test_listing_recovers_changes_that_a_watch_missed",
    ),
    "its token, which Kubernetes replaces every hour": (
        "test_watches_and_requests_go_on_whenever_their_token_is_replaced",
    ),
    "startupDeadlineSeconds": (
        MONTH,
        "test_an_operator_that_was_away_beyond_the_startup_deadline_finds_its_jobs_training",
    ),
    "restartAfterSilenceSeconds": (MONTH, "test_a_silent_learner_is_not_ready_until_it_reports_again"),
    "the job's ttlSecondsAfterFinished": (MONTH,),
    "the job's backoffLimit": ("test_evictions_use_up_neither_the_limit_nor_lengthen_the_pause",),
    "the size of the status, and Events": (MONTH,),
    # The learner
    "collectiveTimeoutSeconds, while rank 0 samples": ("test_hung_rank_times_out_and_both_ranks_dump_their_stacks",),
    "requestTimeoutSeconds of a server, during a long response": (
        "test_a_long_response_may_be_silent_for_longer",
        "test_waiting_call_gets_heartbeats_while_the_engine_makes_progress",
    ),
    "requestRetries": ("test_a_broken_server_does_not_use_up_the_tries_while_another_is_busy",),
    "the count of a server's failures": ("test_a_server_may_fail_for_a_day_beside_one_that_works",),
    "missed heartbeats": ("test_a_silent_server_is_named_after_two_misses_and_until_it_answers",),
    "requestTimeoutSeconds of the allocator": (
        "test_a_request_is_sent_again_until_it_is_answered",
        "test_by_default_a_restart_of_some_minutes_is_waited_for",
    ),
    "outageDeadlineSeconds, and the retries of a reward": (
        "test_a_success_renews_the_deadline_and_clears_the_message",
        "test_each_file_that_arrives_renews_the_deadline",
        "test_each_file_of_the_last_upload_renews_its_deadline",
    ),
    "timeoutSeconds of a reward, while samples queue": ("test_queue_time_does_not_count_towards_the_timeout",),
    "the live page's proof of its token": ("test_a_proof_holds_for_half_a_minute_and_never_for_a_whole_one",),
    # What would grow with the iterations
    "checkpoints": ("test_the_last_few_and_the_best_are_kept",),
    "versions of the weights": (
        "test_only_the_newest_version_is_kept",
        "test_each_sender_uploads_a_shard_at_most_twice_and_servers_keep_one_version",
    ),
    "the allocator's ledger": (
        "test_old_iterations_are_forgotten_and_closed",
        "test_a_snapshot_does_not_outgrow_the_body_limit_with_the_iterations_of_a_run",
    ),
    "records in memory": (
        "test_the_relevant_records_give_the_same_findings_as_all",
        "test_following_a_run_keeps_only_an_index_of_its_records_in_memory",
        "test_long_records_are_thinned_and_keep_first_last_and_evaluated_lines",
    ),
    "baselines and replay": (
        "test_old_iterations_are_forgotten_and_a_checkpoint_has_a_largest_size",
        "test_the_newest_responses_of_a_prompt_replace_the_oldest",
    ),
    "series in Prometheus, and alerts": (
        "test_no_label_grows_with_prompts_samples_or_time",
        "test_no_alert_mistakes_long_iterations_or_their_restarts_for_a_stall",
    ),
}
NEVER_ELAPSE = {
    "activeDeadlineSeconds": "is unset, unless the user wants the job to end",
    "progressDeadlineSeconds": "only sets a condition of a Deployment, which nothing reads",
    "stepTimeoutSeconds": "starts anew with each call of a tool",
    "terminationGracePeriodSeconds": "starts when a pod is deleted",
    "tolerationSeconds": "starts when a node is lost",
}


def test_every_timer_of_a_job_and_its_objects_is_listed():
    files = ("crds/gvmtrainingjobs.yaml", "tests/golden/rich.children.yaml", "tests/golden/chart.everything.yaml")
    text = "".join((ROOT / file).read_text().partition("\n          status:\n")[0] for file in files)
    keys = set(re.findall(r"^[ -]*(\w*Seconds\w*|\w*[rR]etries|backoffLimit|failureThreshold):", text, re.MULTILINE))
    assert {"startupDeadlineSeconds", "periodSeconds"} <= keys
    assert keys - set(re.findall(r"\w+", " ".join(TIMERS))) == NEVER_ELAPSE.keys()


def test_the_listed_tests_exist():
    text = "".join(file.read_text() for file in ROOT.glob("tests/**/test_*.py"))
    listed = {name for names in TIMERS.values() for name in names}
    assert listed - set(re.findall(r"def (test_\w+)", text)) == set()
