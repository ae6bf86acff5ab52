//! A TCP forwarder from each member to each other one, so that a member can be partitioned.

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::support::ports;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cut {
    /// Connections stay open, and nothing arrives until the partition heals.
    Silent,
    /// Connections are closed.
    Reset,
}

/// The member that is cut off, and how.
type Partition = Option<(usize, Cut)>;

pub(super) struct Network {
    /// For each member: where it listens, and where it reaches the others.
    pub(super) addresses: [[String; 3]; 3],
    partition: watch::Sender<Partition>,
    _runtime: Runtime,
}

impl Network {
    pub(super) fn start() -> Network {
        let runtime = Runtime::new().unwrap();
        let addresses = [(); 3].map(|()| [(); 3].map(|()| ports::free()));
        let partition = watch::Sender::new(None);

        for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
            let listener = runtime.block_on(TcpListener::bind(&addresses[from][to])).unwrap();
            let target = addresses[to][to].clone();
            let partition = partition.subscribe();
            runtime.spawn(async move {
                loop {
                    let (client, _) = listener.accept().await.unwrap();
                    tokio::spawn(forward(client, target.clone(), [from, to], partition.clone()));
                }
            });
        }

        Network { addresses, partition, _runtime: runtime }
    }

    pub(super) fn cut(&self, member: usize, cut: Cut) {
        self.partition.send_replace(Some((member, cut)));
    }

    pub(super) fn heal(&self) {
        self.partition.send_replace(None);
    }
}

async fn forward(
    mut client: TcpStream,
    target: String,
    ends: [usize; 2],
    mut partition: watch::Receiver<Partition>,
) {
    let mut copy = std::pin::pin!(async {
        let mut server = TcpStream::connect(target).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        tokio::io::copy_bidirectional(&mut client, &mut server).await
    });
    loop {
        let cut = partition.borrow_and_update().filter(|(member, _)| ends.contains(member));
        if matches!(cut, Some((_, Cut::Reset))) {
            return;
        }
        tokio::select! {
            biased;
            changed = partition.changed() => if changed.is_err() { return },
            _ = &mut copy, if cut.is_none() => return,
        }
    }
}
