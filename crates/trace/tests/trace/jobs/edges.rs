//! What `why` says if the evidence begins just before an outage, or ends just after it.

use super::*;

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/simulate runs it"]
async fn an_outage_lies_between_the_successes_around_it() {
    static IS_DOWN: AtomicBool = AtomicBool::new(false);
    fn query() -> Result<(), BoxError> {
        if IS_DOWN.load(Ordering::Relaxed) { Err("no database".into()) } else { Ok(()) }
    }
    let tick = Job::scheduled("tick", "1s", |_, _| async { query() });
    let consume = Job::continuous("consume", |lead: Leadership| async move {
        loop {
            query()?;
            lead.sleep(SECOND).await?;
        }
    });
    let group = Recorded::start(3, [tick, consume]).await;

    // The evidence begins with a few successes, and without a sign of life.
    sleep(10 * SECOND).await;
    let skipped = records(&group.journal()).len();
    sleep(3 * SECOND).await;
    let before_outage = records(&group.journal()).len();

    IS_DOWN.store(true, Ordering::Relaxed);
    sleep(20 * SECOND).await;
    IS_DOWN.store(false, Ordering::Relaxed);
    sleep(8 * SECOND).await;

    let all = records(&group.journal());
    let mut evidence = all[skipped..before_outage].to_vec();
    evidence.retain(|record| !matches!(record.fact, Fact::Alive(_)));
    evidence.extend_from_slice(&all[before_outage..]);

    let brief = review(&history(evidence).unwrap(), Wanted::Newest).unwrap().brief();
    assert!(brief.contains("Gap: no work"), "{brief}");
    assert!(!brief.contains("from the beginning of the evidence"), "{brief}");
    assert!(!brief.contains("to the end of the evidence"), "{brief}");
}
