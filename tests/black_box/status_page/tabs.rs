//! The tabs of transactions, ACLs and deleted topics, and the page of a broker.

use super::{Browser, MARKUP, url};
use crate::support::access::{Kind, Operation, allow};
use crate::support::broker::{Broker, Options};
use crate::support::load::delete_topic;

#[test]
#[ignore = "needs cargo xtask tools"]
fn the_tabs_lead_to_transactions_acls_settings_and_deleted_topics() {
    let broker = Broker::start_with(Options::with(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
        "transaction.state.log.num.partitions=1",
        "log.retention.ms=259200000",
    ]));
    let (mut wire, browser) = (broker.connect(), Browser::start());
    wire.create_topic_on("orders", &[1], &[]);
    wire.set_acls("billing", &[allow("billing", Operation::Read, Kind::Topic, "orders")]);
    let instance = wire.start_instance(&MARKUP.repeat(5), 600_000);
    wire.begin(&instance, "orders", 0, b"value");
    let click = |selector| {
        assert!(browser.texts("main img, main script").is_empty());
        browser.act_on(selector, "click", "");
    };

    browser.open(&url(&broker));
    browser.await_text("#topics tr", &["orders", "\t3 d\t"]);
    click("#tabs [href$=transactions]");
    browser.await_text("#transactions tr", &[MARKUP, "…", "\tOngoing\t", "\t10 min\torders\t"]);
    click("#transactions .name a");
    assert!(!browser.await_text("#acls", &["admin.authentication"]).contains("billing"));
    assert_eq!(browser.texts("#tabs [aria-current]"), ["Topics"]);
    assert_eq!(wire.ask(&instance.end(true), 3).error_code, 0);
    click("#tabs [href$=transactions]");
    browser.await_text("#transactions", &["None."]);

    click("#tabs [href$=acls]");
    assert!(!browser.await_text("#acls", &["admin.authentication"]).contains("billing"));

    click("#tabs [href$=brokers]");
    click("#brokers a");
    browser.await_text("#topics tr", &["orders\t1\t1\t"]);
    assert!(!browser.await_text("#configs", &["log.retention.ms\t3 d"]).contains("log.retention.bytes"));
    click("#defaults summary");
    delete_topic(&format!("127.0.0.1:{}", broker.port()), "orders");
    browser.await_text("#topics tbody tr:only-child", &["__transaction_state"]);
    // The update has left the defaults unfolded.
    assert!(!browser.await_text("#configs", &["log.retention.bytes\tunlimited"]).contains("super.users"));

    browser.open(&format!("{}?topic=orders", url(&broker)));
    click("#missing a");
    browser.await_text("#deleted tr", &["orders\t", " ago ", " min"]);
    assert_eq!(browser.complaints(), serde_json::json!([]));
}
