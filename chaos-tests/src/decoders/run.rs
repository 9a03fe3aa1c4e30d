//! Fuzzes one decoder (the target) on a thread with a small stack. Each case feeds one input to the decoder.
//! Detects panics, and excessive use of memory and time.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use swarm_model::fuzz::Target;
use tokio::time::Instant;

use super::meter::measure;
use super::mutate::{Random, mutant};
use super::{corpus, targets};

/// Stack size of the decoding thread. It is a fraction of the stack size of the product's threads.
pub const STACK: usize = 512 << 10;
/// Memory that is allowed for any input. If a sequence declares a length but lacks the elements, serde still
/// allocates up to 1 MiB at each nesting level.
const BASE: usize = 4 << 20;
/// Additional memory that is allowed for each byte of input. An empty string in a sequence takes one byte of input
/// but 24 bytes of memory, and the sequence grows by doubling.
const FACTOR: usize = 128;
/// Only inputs of at least this length count for [`Report::ratio`], the memory use per byte of input.
const LONG: usize = 16 << 10;
/// Maximum time of a case.
const PATIENCE: Duration = Duration::from_secs(2);
/// Maximum size of the pool: the inputs from which new inputs are made by mutation.
const POOL: usize = 256;
/// An input that the decoder accepts is added to the pool only if it has at most this length.
const POOLED: usize = 4096;

/// An input that broke a target.
#[derive(Debug, Clone)]
pub struct Finding {
    /// The target.
    pub target: &'static str,
    /// The input.
    pub input: Vec<u8>,
    /// The message of the panic, or the exceeded limit.
    pub what: String,
}

/// The results of a target.
#[derive(Debug, Clone)]
pub struct Report {
    /// Number of cases.
    pub cases: u64,
    /// Number of inputs that were accepted as valid.
    pub taken: u64,
    /// The first ten findings.
    pub findings: Vec<Finding>,
    /// The maximum memory of a case, and the length of its input.
    pub memory: (usize, usize),
    /// The maximum memory per byte of input, among inputs that are long enough.
    pub ratio: usize,
    /// The duration of the slowest case.
    pub slowest: Duration,
    /// The total duration.
    pub took: Duration,
    /// Some of the mutated inputs that the decoder accepted.
    pub kept: Vec<Vec<u8>>,
}

/// Feeds one input to the target. Returns whether the input was accepted, and how much memory the decoder used.
///
/// # Errors
/// A description of how the input broke the target.
pub fn feed(target: &Target, input: &[u8]) -> Result<(bool, usize), String> {
    let begun = Instant::now();
    let (taken, held) = measure(|| catch_unwind(AssertUnwindSafe(|| (target.feed)(input))));
    let taken = taken.map_err(|panic| format!("panicked: {}", message(&*panic)))?;
    let most = BASE + FACTOR * input.len();
    if held > most {
        return Err(format!("{held} bytes of memory for {} bytes of input", input.len()));
    }
    let took = begun.elapsed();
    if took > PATIENCE {
        return Err(format!("{took:?} for {} bytes of input", input.len()));
    }
    Ok((taken, held))
}

fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned()
}

/// Runs `cases` cases of `target`. The same `seed` gives the same cases.
///
/// # Panics
/// When no thread can be started.
pub fn run(target: &Target, cases: u64, seed: u64) -> Report {
    let target = *target;
    // If the stack overflows, the process aborts and prints the name of the thread.
    let thread = std::thread::Builder::new().name(target.name.to_owned()).stack_size(STACK);
    let running = thread.spawn(move || many(&target, cases, seed)).expect("a thread");
    running.join().expect("panics are caught inside")
}

fn many(target: &Target, cases: u64, seed: u64) -> Report {
    let begun = Instant::now();
    let place = targets().iter().position(|other| other.name == target.name).unwrap_or(0);
    let place = u64::try_from(place).unwrap_or(0);
    let mut random = Random::new(seed.wrapping_mul(0x1000).wrapping_add(place));
    let mut pool = (target.samples)();
    pool.extend(corpus::found(target.name));
    let firm = pool.len();
    let mut report = Report {
        cases,
        taken: 0,
        findings: Vec::new(),
        memory: (0, 0),
        ratio: 0,
        slowest: Duration::ZERO,
        took: Duration::ZERO,
        kept: Vec::new(),
    };
    for case in 0..cases {
        // The unchanged samples come first.
        let sample = usize::try_from(case).ok().filter(|at| *at < firm).map(|at| pool[at].clone());
        let input = sample.unwrap_or_else(|| mutant(&mut random, &pool));
        let at = Instant::now();
        match feed(target, &input) {
            Ok((taken, held)) => {
                report.note(&input, taken, held);
                if taken && input.len() <= POOLED && case >= u64::try_from(firm).unwrap_or(0) {
                    if pool.len() < POOL {
                        pool.push(input);
                    } else if random.below(8) == 0 && firm < POOL {
                        let place = firm + random.below(POOL - firm);
                        pool[place] = input;
                    }
                }
            }
            Err(what) if report.findings.len() < 10 => {
                report.findings.push(Finding { target: target.name, input, what });
            }
            Err(_more_of_it) => {}
        }
        report.slowest = report.slowest.max(at.elapsed());
    }
    report.kept = pool.split_off(firm);
    report.took = begun.elapsed();
    report
}

impl Report {
    fn note(&mut self, input: &[u8], taken: bool, held: usize) {
        self.taken += u64::from(taken);
        if held > self.memory.0 {
            self.memory = (held, input.len());
        }
        if input.len() >= LONG {
            self.ratio = self.ratio.max(held.div_ceil(input.len()));
        }
    }
}
