//! Commands that clients run on a node through SSH. They connect the standard streams to a socket.

use crate::client;
use crate::host::{DEFAULT_HOST, Host};
use anyhow::Result;
use tokio::io::{self, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};

const BUFFER_LEN: usize = 128 << 10;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Connect standard input and output to clusterd, for clients that use `-H ssh://`
    #[command(hide = true)]
    DialStdio,
    /// Connect standard input and output to the Docker API, for `docker -H ssh://`
    #[command(hide = true)]
    System {
        #[arg(value_parser = ["dial-stdio"], value_name = "COMMAND")]
        _command: String,
    },
}

/// Ignores the contexts of the account on the node: the client asked for this machine.
pub async fn run(host: Option<&str>, command: &Command) -> Result<()> {
    let host = host.unwrap_or(DEFAULT_HOST);
    match command {
        Command::DialStdio => relay(Host::parse(host)?.connect(&[]).await?).await,
        Command::System { .. } => {
            let engine = client::connect(host, false).await?.engine(None);
            relay(engine.connect().await?).await
        }
    }
}

async fn relay(connection: impl AsyncRead + AsyncWrite) -> Result<()> {
    let (reader, mut writer) = io::split(connection);
    let input = async {
        // After an error, the output ends too.
        let _ = io::copy_buf(
            &mut BufReader::with_capacity(BUFFER_LEN, io::stdin()),
            &mut writer,
        )
        .await;
        let _ = writer.shutdown().await;
        std::future::pending().await
    };
    let (mut reader, mut stdout) = (BufReader::with_capacity(BUFFER_LEN, reader), io::stdout());
    tokio::select! {
        () = input => Ok(()),
        // Unlike `copy_buf`, this flushes whenever no more data is ready.
        copied = io::copy(&mut reader, &mut stdout) => Ok(copied.map(drop)?),
    }
}
