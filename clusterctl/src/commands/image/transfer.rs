//! Options that `pull` and `push` share.

use crate::credentials;
use crate::engine::Request;
use anyhow::Result;
use api::model::RegistryAuth;
use docker_types::progress::Outcome;

#[derive(Debug, clap::Args)]
pub struct TransferArgs {
    /// User name at the registry [default: that of `clusterctl login`]
    #[arg(short, long)]
    username: Option<String>,
    /// Read the password or token from standard input
    #[arg(long, requires = "username")]
    password_stdin: bool,
    /// Allow the registry to use plain HTTP or an unverified certificate
    #[arg(long)]
    plain_http: bool,
    /// Don't show progress
    #[arg(short, long)]
    quiet: bool,
}

impl TransferArgs {
    /// Sends the request with the credentials for the image, shows its progress, and returns its results.
    pub async fn send(self, request: Request, image: &str) -> Result<Vec<Outcome>> {
        let password = self
            .password_stdin
            .then(credentials::password_from_stdin)
            .transpose()?
            .unwrap_or_default();
        let given = self.username.map(|username| RegistryAuth {
            username,
            password,
            ..RegistryAuth::default()
        });
        let auth = credentials::header(given.or_else(|| credentials::for_image(image)));
        let request = request
            .query("plainHttp", self.plain_http)
            .header("x-registry-auth", &auth);
        request.send().await?.print_progress(self.quiet).await
    }
}

/// Adds `:latest` to a name without tag and digest, which would stand for all tags in the Docker API.
pub fn with_tag(image: &str) -> String {
    match image
        .rsplit('/')
        .next()
        .is_some_and(|last| last.contains(':'))
    {
        true => image.to_owned(),
        false => format!("{image}:latest"),
    }
}
