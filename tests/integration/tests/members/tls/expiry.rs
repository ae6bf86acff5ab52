//! Tests the expiry time of a certificate chain, and the threshold for warning about it.

use std::time::Duration;

use hustings::elector::Elector;
use hustings::observer::ConditionKind::CertificateExpiring;
use hustings::transport::grpc::Tls;

use super::{Attached, Places, detail};
use crate::support::authority::{Authority, Files, valid};
use crate::support::waiting::{PATIENCE, patiently, until};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const YEAR: (i64, i64) = (-DAY, 364 * DAY);

/// Files for `a` whose root, intermediate and leaf are valid between these seconds from now.
fn chain([root, intermediate, leaf]: [(i64, i64); 3]) -> Files {
    let root = Authority::root(valid(root.0, root.1));
    root.intermediate(valid(intermediate.0, intermediate.1)).files(&["a"], valid(leaf.0, leaf.1))
}

#[tokio::test]
async fn expiry_is_that_of_the_whole_chain_relative_to_its_lifetime() {
    let root = Authority::new();
    let issuer = root.intermediate(valid(-DAY, HOUR));
    let mut renewed = issuer.files(&["a"], valid(YEAR.0, YEAR.1));
    renewed.certificate += &root.recertify(&issuer, valid(-DAY, 100 * DAY));
    let (fresh, old) = ((-4 * HOUR, 20 * HOUR), (-355 * DAY, 10 * DAY));
    // The files, the remaining time, the threshold, and which certificate is near its expiry.
    let cases = [
        (chain([YEAR, YEAR, YEAR]), 364 * DAY, 14 * DAY, None),
        (chain([YEAR, YEAR, fresh]), 20 * HOUR, 6 * HOUR, None),
        (chain([YEAR, YEAR, (-19 * HOUR, 5 * HOUR)]), 5 * HOUR, 6 * HOUR, Some("of this node")),
        (chain([YEAR, (-HOUR, HOUR), YEAR]), HOUR, 14 * DAY, Some("an intermediate")),
        (chain([old, YEAR, YEAR]), 10 * DAY, 14 * DAY, Some("ca.crt expires in 9 days")),
        (chain([old, YEAR, fresh]), 20 * HOUR, 4 * DAY + 20 * HOUR, Some("ca.crt")),
        (chain([(-DAY, -HOUR), YEAR, YEAR]), 0, 14 * DAY, Some("ca.crt has expired")),
        (renewed, 100 * DAY, 14 * DAY, None),
    ];
    for (Files { ca, certificate, key }, remaining, threshold, near) in cases {
        let disk = tempfile::tempdir().expect("a directory");
        let tls = Tls::from_pem(ca, certificate, key).expect("they fit");
        let (sender, attached) = std::sync::mpsc::channel();
        let builder = Places::new().builder("a", disk.path(), Some(tls));
        let elector = builder.observer(Attached(sender)).start().await.expect("it starts");
        let gauges = attached.recv_timeout(PATIENCE).expect("every observer has them");
        let gauges = gauges.driver_gauges();
        let left =
            until("the gauge", || gauges.certificate_remaining(hustings::clock::now())).await;
        let is_about = |found: Duration, expected: i64| {
            found.as_secs().abs_diff(expected.unsigned_abs()) < 5 * 60
        };
        assert!(is_about(left, remaining), "{left:?}, not {remaining}");
        let found = until("the threshold", || gauges.certificate_threshold()).await;
        assert!(is_about(found, threshold), "{found:?}, not {threshold}");
        match near {
            Some(words) => until(words, || names(&elector, words)).await,
            None => {
                until("other conditions are raised", || !elector.conditions().is_empty()).await;
                assert_eq!(detail(&elector, CertificateExpiring), None);
            }
        }
        patiently(elector.shutdown()).await;
    }
}

fn names(elector: &Elector, words: &str) -> bool {
    detail(elector, CertificateExpiring).is_some_and(|detail| detail.contains(words))
}
