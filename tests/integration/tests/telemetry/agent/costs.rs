//! Price lists, and the cost of a model call.

use hustings::agent::{Price, PriceError, Prices, Usage};

const SMALL: Price = Price { input: 1.0, output: 10.0, cached_input: Some(0.1) };

#[test]
fn cached_tokens_have_their_own_price() {
    let prices = Prices::new("USD", [("small", SMALL)]).expect("prices");
    let usage = |input_tokens, cached_input_tokens| Usage {
        input_tokens,
        cached_input_tokens,
        output_tokens: 100_000,
        reasoning_tokens: 90_000,
    };
    let cost = |usage| prices.cost("small", usage).expect("it is there").to_string();
    assert_eq!(cost(usage(1_000_000, 0)), "2.000000 USD");
    assert_eq!(cost(usage(1_000_000, 500_000)), "1.550000 USD");
    assert_eq!(cost(usage(1_000_000, 9_000_000)), "1.100000 USD", "more than there are");
    assert_eq!(prices.cost("large", usage(1, 0)), None);
}

#[test]
fn cache_writes_have_their_own_price() {
    let usage = Usage { input_tokens: 1_000_000, cached_input_tokens: 500_000, ..Usage::default() };
    let cost = |prices: &Prices, written| {
        prices.cost_with_cache_write("small", usage, written).expect("it is there").to_string()
    };
    let plain = Prices::new("USD", [("small", SMALL)]).expect("prices");
    assert_eq!(cost(&plain, 400_000), "0.550000 USD");
    let text = r#"{"currency":"USD","models":{"small":
        {"input":1,"output":10,"cached_input":0.1,"cache_write":1.25}}}"#;
    let read = serde_json::from_str(text).expect("prices");
    for prices in [read, plain.clone().cache_write("small", 1.25).expect("a price")] {
        assert_eq!(cost(&prices, 400_000), "0.650000 USD");
        assert_eq!(cost(&prices, u64::MAX), "0.675000 USD", "more than there are");
    }
    plain.clone().cache_write("small", -1.0).expect_err("negative");
    plain.cache_write("large", 1.0).expect_err("not listed");
}

#[test]
fn an_invalid_price_or_currency_is_refused() {
    for amount in [f64::NAN, f64::INFINITY, -0.5] {
        let price = Price { output: amount, ..SMALL };
        let error = Prices::new("USD", [("small", price)]).expect_err("no amount").to_string();
        assert!(error.contains(&format!("price of small is {amount}")), "{error}");
    }
    let error = Prices::new("dollars", [("small", SMALL)]).expect_err("no currency");
    assert_eq!(error, PriceError::Currency("dollars".to_owned()));
    let text = r#"{"currency":"USD","models":{"small":{"input":"1","output":2}}}"#;
    assert!(serde_json::from_str::<Prices>(text).is_err());
}
