//! `swarm docker-env`: the variables that point Docker's client at a node.

use clap::Args;
use swarm_docker::SOCKET_NAME;

use crate::args::Global;
use crate::exit::Failure;
use crate::output::line;

/// Show the variables that point Docker's client at this node
///
/// The node serves Docker's API on the socket docker.sock in its data directory. With these variables, `docker
/// service`, `docker stack`, `docker node` and others work with the cluster.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    eval \"$(swarm docker-env)\"\n  \
    docker service ls")]
pub(crate) struct DockerEnv {}

impl DockerEnv {
    /// Prints the commands for a shell.
    ///
    /// # Errors
    /// When the node's socket cannot be determined, or stdout is closed.
    pub(crate) fn run(self, global: &Global) -> Result<(), Failure> {
        let socket = global.endpoint()?.served_socket().with_file_name(SOCKET_NAME);
        let path = socket.display().to_string().replace('\'', r"'\''");
        line(&format!("export DOCKER_HOST='unix://{path}'"))?;
        // Disable BuildKit, because the node serves only the API of Docker's classic builder.
        line("export DOCKER_BUILDKIT=0")?;
        // These variables would take precedence over `DOCKER_HOST`, or make the client use TLS on the socket.
        line("unset DOCKER_CONTEXT DOCKER_TLS_VERIFY DOCKER_CERT_PATH")
    }
}
