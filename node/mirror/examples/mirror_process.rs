//! The mirror process by itself, for tests. It reads its settings as JSON from the standard input.

use swarm_mirror::volume::Users;

struct Nobody;

impl Users for Nobody {
    fn suspend(&mut self) {}

    fn resume(&mut self) {}

    fn kill(&mut self) {}
}

fn main() -> anyhow::Result<()> {
    let settings = serde_json::from_reader(std::io::stdin())?;
    let Err(error) = swarm_mirror::process::run(&settings, |_volume| Box::new(Nobody), || ());
    Err(error.into())
}
