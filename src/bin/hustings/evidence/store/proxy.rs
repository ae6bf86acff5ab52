//! Selects the proxy for a URL from environment variables, by curl's rules.

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::Url;

pub(super) struct Proxy {
    /// The environment variable that named the proxy.
    pub(super) variable: &'static str,
    pub(super) proxy: ureq::Proxy,
}

/// Returns the proxy for `url`, or `None` for a direct connection. `env` looks up a variable.
pub(super) fn proxy(
    url: &Url,
    env: impl Fn(&str) -> Option<String>,
) -> Result<Option<Proxy>, String> {
    let first = |names: &[&'static str]| {
        let mut set = names.iter().filter_map(|name| Some((*name, env(name)?.trim().to_owned())));
        set.find(|(_, value)| !value.is_empty())
    };
    // Not `HTTP_PROXY`: CGI sets it from a request's header.
    let names: &[_] = match url.scheme() {
        "https" => &["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"],
        _ => &["http_proxy", "all_proxy", "ALL_PROXY"],
    };
    let Some((variable, value)) = first(names) else { return Ok(None) };
    if first(&["no_proxy", "NO_PROXY"]).is_some_and(|(_, list)| is_exempt(url, &list)) {
        return Ok(None);
    }
    // The value may hold a password, so it is not repeated.
    let proxy = parse(&value).ok_or_else(|| {
        format!(
            "{variable} is not an HTTP proxy: use http://HOST:PORT, or list the backend in no_proxy"
        )
    })?;
    Ok(Some(Proxy { variable, proxy }))
}

/// Whether the `no_proxy` list matches `url`. The list is `*`, or has domains, addresses and
/// networks. A trailing dot is ignored.
fn is_exempt(url: &Url, list: &str) -> bool {
    let entries = list.split([',', ' ', '\t']).filter(|entry| *entry != "*");
    let entries: Vec<&str> = entries.map(|entry| entry.trim_end_matches('.')).collect();

    // Only the matcher's `no_proxy` rules are used, so its proxy is a placeholder.
    let matcher = Matcher::builder().all("http://proxy").no(entries.join(",")).build();
    let host = format!("http://{}", url.host_str().unwrap_or_default().trim_end_matches('.'));
    list == "*" || host.parse().is_ok_and(|host| matcher.intercept(&host).is_none())
}

/// Parses `[SCHEME://][USER:PASSWORD@]HOST[:PORT]`, with curl's default ports.
fn parse(value: &str) -> Option<ureq::Proxy> {
    let (scheme, rest) = value.split_once("://").unwrap_or(("http", value));
    let authority = rest.trim_end_matches('/');
    let default_port = match scheme.to_ascii_lowercase().as_str() {
        "http" => 1080,
        "https" => 443,
        _ => return None,
    };
    let address = match authority.parse::<ureq::http::uri::Authority>().ok()?.port() {
        Some(_) => format!("{scheme}://{authority}"),
        None => format!("{scheme}://{authority}:{default_port}"),
    };
    ureq::Proxy::new(&address).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `host:port` of the proxy, `direct`, or the error.
    fn route(url: &str, variables: &[(&str, &str)]) -> String {
        let env = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned());
        match proxy(&url.parse().expect("a URL"), env) {
            Ok(Some(Proxy { proxy, .. })) => format!("{}:{}", proxy.host(), proxy.port()),
            Ok(None) => "direct".to_owned(),
            Err(error) => error,
        }
    }

    #[test]
    fn the_scheme_selects_the_variable() {
        let upper = [("HTTP_PROXY", "a:1"), ("HTTPS_PROXY", "b:1")];
        assert_eq!(route("http://jaeger", &upper), "direct");
        assert_eq!(route("https://jaeger", &upper), "b:1");
        let all = [("http_proxy", "c"), ("https_proxy", ""), ("ALL_PROXY", "https://me:pw@d/")];
        assert_eq!(route("http://jaeger", &all), "c:1080");
        assert_eq!(route("https://jaeger", &all), "d:443");
        assert_eq!(route("https://jaeger", &[upper[1], ("https_proxy", "e:1")]), "e:1");
        let error = route("http://jaeger", &[("all_proxy", "socks5://me:s3cret@f")]);
        assert!(error.starts_with("all_proxy is not an HTTP proxy") && !error.contains("s3cret"));
    }

    #[test]
    fn no_proxy_matches_domains_addresses_and_networks() {
        for (host, list, expected) in [
            ("10.1.2.3", "*", "direct"),
            ("a.example", "b,*", "p:1"),
            ("a.example:16686", "b, EXAMPLE", "direct"),
            ("example", ".example", "direct"),
            ("a.example.", "b example.", "direct"),
            ("anexample", "example", "p:1"),
            ("10.1.2.3", "10.1.0.0/16", "direct"),
            ("10.2.2.3", "10.1.0.0/16,2.3", "p:1"),
            ("[::1]", "::1", "direct"),
            ("127.0.0.1", "localhost", "p:1"),
        ] {
            let variables = [("http_proxy", "p:1"), ("NO_PROXY", list)];
            assert_eq!(route(&format!("http://{host}"), &variables), expected, "{host} {list}");
        }
        let both = [("http_proxy", "p:1"), ("no_proxy", "b"), ("NO_PROXY", "a")];
        assert_eq!(route("http://a", &both), "p:1");
    }
}
