//! Completes an answer that is a CNAME record, because the resolvers of programs do not follow it themselves.

use super::answer::{Answer, Record};
use super::message::{self, Question, TYPE_A, TYPE_AAAA, Transport, Wanted, code};
use super::resolve::Source;
use super::search;

/// The longest chain of aliases within the cluster.
const ALIASES_MAX: usize = 8;

/// The name that an answer refers to, if it is only an alias.
pub(super) fn target(answer: &Answer) -> Option<&str> {
    let Answer::Found(records) = answer else { return None };
    if let Some(Record::Alias(name)) = records.last() { Some(name) } else { None }
}

/// `answer` with the addresses of its [`target`], if it has one.
pub(super) fn follow(
    question: &Question,
    mut answer: Answer,
    own: &dyn Fn(&Question) -> Source,
    upstream: &dyn Fn(&Question, &[u8]) -> Vec<u8>,
) -> Answer {
    let kind = match question.wanted {
        Wanted::Addresses => TYPE_A,
        Wanted::Ipv6Addresses => TYPE_AAAA,
        Wanted::Pointer | Wanted::Services | Wanted::Other => return answer,
    };
    for _ in 0..=ALIASES_MAX {
        let Some(name) = target(&answer) else { return answer };
        let mut query = message::question(name, kind, Some(1232));
        // The client's id is random, which protects against forged answers.
        query[..2].copy_from_slice(&question.asked[..2]);
        let Some(next) = Question::read(&query, Transport::Udp) else { break };
        let found = match own(&next) {
            Source::Own(Answer::Found(found)) => found,
            Source::Own(other) => return other,
            Source::Unknown => break,
            Source::Upstream => match upstream(&next, &query) {
                reply if code(&reply) == 0 => search::records(&reply, next.asked.len(), kind),
                reply if code(&reply) == 3 => return Answer::Missing,
                _failed => break,
            },
        };
        match &mut answer {
            Answer::Found(records) if !found.is_empty() => records.extend(found),
            Answer::Found(_) | Answer::Missing | Answer::Failed => return answer,
        }
    }
    Answer::Failed
}
