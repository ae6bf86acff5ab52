//! Measures this machine's lower bounds for the parts of a failover and a heartbeat: a round trip,
//! a disk sync, a timer, and the closing of a killed process's socket. It does not use hustings.
//!
//! `cargo bench -p hustings-benches --bench floors -- [TRIALS]`
//!
//! Each operation follows a pause, as in a real member, so caches are cold and cores are idle.

use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::process::{Child, Command};
use std::thread::sleep;
use std::time::{Duration, Instant};

use hustings_benches::processes::{Failure, format_percentiles};
use hustings_benches::usage::Usage;

/// The argument that makes this program run as an [`Echo`] process.
const ECHO: &str = "--echo";
const PAUSE: Duration = Duration::from_millis(10);
/// A message of the size of a heartbeat.
const MESSAGE: [u8; 23] = [0; 23];

fn main() -> Result<(), Failure> {
    if let [_, flag, address, resident] = &std::env::args().collect::<Vec<_>>()[..]
        && flag == ECHO
    {
        return echo(address, resident.parse()?);
    }

    let trials = hustings_benches::arguments("2").first().map_or(Ok(100), |text| text.parse())?;
    println!("| | ms, p50 / p99 of {trials} |\n|---|---|");
    let measure = |label: &str, once: &mut dyn FnMut() -> Result<Duration, Failure>| {
        let times = (0..trials).map(|_| once()).collect::<Result<Vec<_>, _>>();
        times.map(|times| println!("| {label} | {} |", format_percentiles(times)))
    };

    let mut peer = Echo::start(0)?;
    measure("a round trip", &mut || timed(|| peer.send().and_then(|()| peer.receive())))?;

    let file = tempfile::tempfile()?;
    save(&file)?;
    measure("a write and its `fdatasync`", &mut || timed(|| save(&file)))?;

    measure("a timer is late", &mut || {
        let began = Instant::now();
        sleep(PAUSE);
        Ok(began.elapsed() - PAUSE)
    })?;

    for resident in [0, 256] {
        let label = format!("`kill -9` until the connection ends, {resident} MiB resident");
        measure(&label, &mut || Echo::start(resident)?.kill())?;
    }

    println!(
        "\n| a message to two processes, and their answers | % of a core | wake-ups a second |"
    );
    println!("|---|---|---|");
    [50, 15, 10].into_iter().try_for_each(|interval| heartbeats(interval, trials * 100 / interval))
}

fn timed(operation: impl FnOnce() -> std::io::Result<()>) -> Result<Duration, Failure> {
    sleep(PAUSE);
    let began = Instant::now();
    operation()?;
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
        peers.iter_mut().try_for_each(Echo::send)?;
        peers.iter_mut().try_for_each(Echo::receive)?;
    }

    let (cpu, wake_ups) = Usage::of(processes).since(&before);
    println!("| every {interval} ms | {cpu:.2} | {wake_ups:.0} |");
    Ok(())
}

/// A child process that echoes each message, and exits when its connection closes.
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

    fn send(&mut self) -> std::io::Result<()> {
        self.stream.write_all(&MESSAGE)
    }

    fn receive(&mut self) -> std::io::Result<()> {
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
