//! Command-line parsing for the example `node`.

use std::path::PathBuf;

use hustings::elector::StartWhen;

pub(crate) const USAGE: &str = "usage: node --id ID --listen HOST:PORT --peer ID=HOST:PORT... --data DIR [options]

  --id ID              this member's name
  --listen HOST:PORT   the address to listen on
  --peer ID=HOST:PORT  another member; once for each
  --data DIR           the directory for its term and vote; created if missing
  --join               never bootstrap a cluster; wait for `hustings add-member`. --peer lists the present members
  --cluster NAME       the cluster's name (default: demo)
  --tolerate-pauses MS  keep the leader through pauses of up to this length (default: 2000, unless a heartbeat is given); give all members the same
  --start-when WHEN    exclusive (default): work waits for the former leader's lease; elected: it starts at once, for fenced work only
  --heartbeat MS       a fixed interval between heartbeats; timeouts follow; give all members the same
  --fastest-heartbeat MS  the shortest adaptive heartbeat interval; 10 gives the fastest failover, and tolerates no pause
  --trust-connection-refused  a refused connection proves that a leader is dead: its successor need not wait
  --journal FILE       append every event as a JSON line
  --clock-ahead MS     shift the timestamps of its traces forward, to demonstrate clock skew
  --tls DIR            use mutual TLS with ca.crt, tls.crt and tls.key in that directory (needs --features tls)
  --operator NAME      accept admin commands from the certificate with this DNS name or URI; once for each (needs --tls)
  --insecure           allow plaintext on addresses other than loopback
  --all                also print disk writes and individual requests

WARN and ERROR lines go to standard error; RUST_LOG=hustings=info selects more.";

/// The parsed flags, which [`USAGE`] describes.
pub(crate) struct Options {
    pub(crate) id: String,
    pub(crate) listen: String,
    pub(crate) peers: Vec<(String, String)>,
    pub(crate) data: PathBuf,
    pub(crate) join: bool,
    pub(crate) cluster: String,
    pub(crate) heartbeat_ms: Option<u64>,
    pub(crate) tolerance_ms: Option<u64>,
    pub(crate) start_when: StartWhen,
    pub(crate) fastest_heartbeat_ms: Option<u64>,
    pub(crate) trust_connection_refused: bool,
    pub(crate) clock_ahead_ms: u64,
    pub(crate) journal: Option<PathBuf>,
    pub(crate) tls: Option<PathBuf>,
    pub(crate) operators: Vec<String>,
    pub(crate) insecure: bool,
    pub(crate) all: bool,
}

impl Options {
    /// Reads the command line; `None` if it asks for help.
    pub(crate) fn parse(
        mut arguments: impl Iterator<Item = String>,
    ) -> Result<Option<Options>, String> {
        let mut id = None;
        let mut listen = None;
        let mut data = None;
        let mut options = Options {
            id: String::new(),
            listen: String::new(),
            peers: Vec::new(),
            data: PathBuf::new(),
            join: false,
            cluster: "demo".into(),
            heartbeat_ms: None,
            tolerance_ms: None,
            start_when: StartWhen::Exclusive,
            fastest_heartbeat_ms: None,
            trust_connection_refused: false,
            clock_ahead_ms: 0,
            journal: None,
            tls: None,
            operators: Vec::new(),
            insecure: false,
            all: false,
        };

        while let Some(flag) = arguments.next() {
            let mut value =
                || arguments.next().ok_or_else(|| format!("{flag} needs a value\n\n{USAGE}"));
            match flag.as_str() {
                "--id" => id = Some(value()?),
                "--listen" => listen = Some(value()?),
                "--data" => data = Some(PathBuf::from(value()?)),
                "--cluster" => options.cluster = value()?,
                "--journal" => options.journal = Some(PathBuf::from(value()?)),
                "--tls" => options.tls = Some(PathBuf::from(value()?)),
                "--operator" => options.operators.push(value()?),
                "--join" => options.join = true,
                "--peer" => options.peers.push(peer(&value()?)?),
                "--heartbeat" => options.heartbeat_ms = Some(milliseconds(&flag, &value()?)?),
                "--tolerate-pauses" => options.tolerance_ms = Some(milliseconds(&flag, &value()?)?),
                "--start-when" => options.start_when = start_when(&value()?)?,
                "--fastest-heartbeat" => {
                    options.fastest_heartbeat_ms = Some(milliseconds(&flag, &value()?)?);
                }
                "--clock-ahead" => options.clock_ahead_ms = milliseconds(&flag, &value()?)?,
                "--trust-connection-refused" => options.trust_connection_refused = true,
                "--insecure" => options.insecure = true,
                "--all" => options.all = true,
                "--help" | "-h" => return Ok(None),
                other => return Err(format!("{other:?} is not an option\n\n{USAGE}")),
            }
        }

        let missing = |flag| format!("{flag} is missing\n\n{USAGE}");
        options.id = id.ok_or_else(|| missing("--id"))?;
        options.listen = listen.ok_or_else(|| missing("--listen"))?;
        options.data = data.ok_or_else(|| missing("--data"))?;
        if !options.operators.is_empty() && options.tls.is_none() {
            return Err("--operator names a certificate, so it needs --tls DIR".to_owned());
        }
        Ok(Some(options))
    }

    /// Every member with its address, this one included.
    pub(crate) fn members(&self) -> Vec<(String, String)> {
        let mut members = self.peers.clone();
        members.push((self.id.clone(), self.listen.clone()));
        members.sort();
        members
    }
}

fn peer(text: &str) -> Result<(String, String), String> {
    let (id, address) = text
        .split_once('=')
        .ok_or_else(|| format!("--peer {text:?} is not of the form ID=HOST:PORT"))?;
    Ok((id.to_owned(), address.to_owned()))
}

fn start_when(text: &str) -> Result<StartWhen, String> {
    match text {
        "elected" => Ok(StartWhen::Elected),
        "exclusive" => Ok(StartWhen::Exclusive),
        _ => Err(format!("--start-when {text:?} is neither elected nor exclusive")),
    }
}

fn milliseconds(flag: &str, text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("{flag} {text:?} is not a number of milliseconds"))
}
