//! Members with certificates, and on connections that break.

use hustings_test_support as support;

mod members {
    mod proxies;
    mod redial;
    mod settings;
    mod tls;
}
