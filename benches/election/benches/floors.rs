//! What this machine takes for the things that a failover and a heartbeat are made of, without any of
//! this library: blocking sockets, a file, a sleep.
//!
//! `cargo bench -p hustings-benches --bench floors -- [TRIALS]`
//!
//! Each is measured after a pause, as it happens in a member: caches are cold then, and cores asleep.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::{Duration, Instant};

use hustings_benches::processes::{Failure, spread};
use hustings_benches::usage::Usage;

/// Has this program be an [`Echo`].
const ECHO: &str = "--echo";
const PAUSE: Duration = Duration::from_millis(10);
/// As long as a heartbeat.
const MESSAGE: [u8; 23] = [0; 23];

fn main() -> Result<(), Failure> {
    if let [_, flag, address, resident] = &std::env::args().collect::<Vec<_>>()[..]
        && flag == ECHO
    {
        return echo(address, resident.parse()?);
    }
    let trials = hustings_benches::arguments("2").first().map_or(Ok(100), |text| text.parse())?;
    println!("| | ms, p50 / p99 of {trials} |\n|---|---|");
    let measure = |what: &str, once: &mut dyn FnMut() -> Result<Duration, Failure>| {
        let times = (0..trials).map(|_| once()).collect::<Result<Vec<_>, _>>();
        times.map(|times| println!("| {what} | {} |", spread(times)))
    };
    let mut peer = Echo::start(0)?;
    measure("a round trip", &mut || timed(|| peer.ask().and_then(|()| peer.hear())))?;
    let file = tempfile::tempfile()?;
    save(&file)?;
    measure("a write and its `fdatasync`", &mut || timed(|| save(&file)))?;
    measure("a timer is late", &mut || {
        let began = Instant::now();
        sleep(PAUSE);
        Ok(began.elapsed() - PAUSE)
    })?;
    for resident in [0, 256] {
        let what = format!("`kill -9` until the connection ends, {resident} MiB resident");
        measure(&what, &mut || Echo::start(resident)?.kill())?;
    }
    println!(
        "\n| a message to two processes, and their answers | % of a core | wake-ups a second |"
    );
    println!("|---|---|---|");
    [50, 15, 10].into_iter().try_for_each(|interval| heartbeats(interval, trials * 100 / interval))
}

fn timed(what: impl FnOnce() -> std::io::Result<()>) -> Result<Duration, Failure> {
    sleep(PAUSE);
    let began = Instant::now();
    what()?;
    Ok(began.elapsed())
}

fn save(file: &File) -> std::io::Result<()> {
    file.write_all_at(&[1; 256], 0)?;
    file.sync_data()
}

fn heartbeats(interval: u64, rounds: u64) -> Result<(), Failure> {
    let mut peers = [Echo::start(0)?, Echo::start(0)?];
    let processes = [std::process::id(), peers[0].process.id(), peers[1].process.id()];
    let before = Usage::of(processes);
    for _ in 0..rounds {
        sleep(Duration::from_millis(interval));
        peers.iter_mut().try_for_each(Echo::ask)?;
        peers.iter_mut().try_for_each(Echo::hear)?;
    }
    let (cpu, wake_ups) = Usage::of(processes).since(&before);
    println!("| every {interval} ms | {cpu:.2} | {wake_ups:.0} |");
    Ok(())
}

/// A process that answers each message, and ends with its connection.
struct Echo {
    process: Child,
    stream: TcpStream,
}

impl Echo {
    fn start(resident_mib: usize) -> Result<Echo, Failure> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let arguments = [ECHO, &listener.local_addr()?.to_string(), &resident_mib.to_string()];
        let process = Command::new(std::env::current_exe()?).args(arguments).spawn()?;
        let (stream, _) = listener.accept()?;
        stream.set_nodelay(true)?;
        Ok(Echo { process, stream })
    }

    fn ask(&mut self) -> std::io::Result<()> {
        self.stream.write_all(&MESSAGE)
    }

    fn hear(&mut self) -> std::io::Result<()> {
        self.stream.read_exact(&mut [0; MESSAGE.len()])
    }

    fn kill(mut self) -> Result<Duration, Failure> {
        let took = timed(|| {
            self.process.kill()?;
            self.stream.read_to_end(&mut Vec::new()).map(drop)
        });
        self.process.wait()?;
        took
    }
}

fn echo(address: &str, resident_mib: usize) -> Result<(), Failure> {
    let _ballast = std::hint::black_box(vec![1_u8; resident_mib << 20]);
    let mut stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    while stream.read_exact(&mut [0; MESSAGE.len()]).is_ok() {
        stream.write_all(&MESSAGE)?;
    }
    Ok(())
}
