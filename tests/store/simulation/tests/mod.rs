//! The tests. Their names consist of the module and the function.

mod all_faults;
mod disk;
mod engine;
mod failover;
mod leader_change;
mod network;
mod partial_failures;
mod rollback;
mod scene;
mod sim;
mod snapshot;
mod stale_reads;
mod wal;

/// The name of a test and its function.
pub(crate) type Case = (&'static str, fn());

/// Lists the functions of several modules with their names.
macro_rules! cases {
    ($($module:ident: $($function:ident),+;)+) => {
        &[$($((
            concat!(stringify!($module), "::", stringify!($function)),
            $module::$function,
        )),+),+]
    };
}

/// All tests.
pub(crate) const CASES: &[Case] = cases! {
    all_faults:
        everything_holds_under_all_faults_at_once,
        access_control_holds_under_all_faults;
    stale_reads:
        no_read_is_stale_during_leader_faults;
    failover:
        no_request_fails_when_the_leader_dies,
        no_request_fails_when_the_leader_freezes,
        a_leader_that_drops_all_calls_is_replaced,
        a_healthy_leader_is_not_deposed,
        a_follower_keeps_its_leader_over_a_pause,
        a_write_that_a_snapshot_contains_is_not_resent,
        renewals_of_a_rejected_leader_hold;
    partial_failures:
        no_request_fails_when_calls_to_a_busy_leader_are_dropped,
        a_leader_whose_disk_hangs_hands_over,
        slow_disks_on_all_members_depose_no_leader,
        a_leader_that_cannot_commit_reports_it;
    rollback:
        each_member_catches_up_after_a_rollback,
        a_rolled_back_member_elects_no_outdated_log,
        a_running_member_keeps_an_outdated_log_from_winning,
        only_the_member_with_another_history_stops;
    snapshot:
        one_snapshot_is_enough_however_much_is_written_meanwhile;
    leader_change:
        a_new_leader_serves_no_stale_read;
    wal:
        durable_records_survive_crashes,
        durable_records_survive_a_crash_during_the_start,
        durable_records_survive_a_failed_sync,
        durable_records_survive_a_full_disk,
        a_flipped_bit_is_detected_or_harmless;
    engine:
        acknowledged_batches_survive_a_failed_sync;
    disk:
        a_power_loss_keeps_synced_data_and_a_prefix_of_the_rest,
        a_kill_loses_nothing,
        a_rename_is_all_or_nothing_until_its_directory_is_synced,
        a_crash_loses_data_of_a_failed_sync,
        a_full_disk_stores_only_what_fits,
        handles_of_an_ended_process_fail_and_its_locks_are_free,
        a_sync_waits_while_the_disk_is_blocked,
        a_flipped_bit_is_durable;
    network:
        a_call_returns_a_response_or_the_reason_of_its_failure,
        a_crash_ends_the_calls_it_serves,
        frames_stay_in_order_despite_losses_and_short_cuts,
        a_stream_breaks_over_a_long_cut_and_a_crash,
        a_blocked_stream_delays_its_frames,
        only_some_calls_arrive_twice,
        a_delayed_call_arrives_when_the_link_is_released;
    sim:
        different_runs_of_a_seed_are_detected,
        a_panic_of_a_task_fails_the_run,
        a_run_that_hangs_fails,
        seed_arguments_are_separated_from_the_others,
        tasks_that_wake_together_keep_their_order;
};
