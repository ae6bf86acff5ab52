//! Running numbered cases on several threads.

use hustings::internal::sim::run_parallel;

#[test]
fn each_number_runs_once_until_the_callback_returns_false() {
    let mut seen = Vec::new();
    run_parallel(3..50, 4, &|number| number * 2, &mut |number, twice| {
        assert_eq!(twice, number * 2);
        seen.push(number);
        true
    });
    seen.sort_unstable();
    assert_eq!(seen, (3..50).collect::<Vec<_>>());
    let mut count = 0;
    run_parallel(0..u64::MAX, 2, &|number| number, &mut |_, _| {
        count += 1;
        count < 10
    });
    assert!(count >= 10);
}
