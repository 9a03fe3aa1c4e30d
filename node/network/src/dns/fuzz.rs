//! The decoders of DNS messages, for the fuzz driver.

use std::net::Ipv4Addr;

use swarm_model::fuzz::Target;

use super::answer::{Answer, Record};
use super::message::{HEADER, Question, TYPE_A, TYPE_SERVICE, Transport, question, refused};

/// Queries from containers.
pub(crate) const QUESTION: Target = Target::new("network.question", read, || {
    let names = ["web", "_80._tcp.Tasks.web.shop", "4.3.2.1.in-addr.arpa", ""];
    let sizes = [None, Some(0), Some(4096)];
    let all = names.iter().flat_map(|name| sizes.map(|size| question(name, TYPE_SERVICE, size)));
    all.collect()
});

/// Responses from upstream servers, which may be malicious.
pub(crate) const ANSWER: Target = Target::new("network.answer", accept, || {
    let question = asked();
    let records = vec![Record::Address(Ipv4Addr::LOCALHOST), Record::Name("web".to_owned())];
    [Answer::Found(records), Answer::Missing, Answer::Failed].map(|it| question.answer(&it)).into()
});

fn read(message: &[u8]) -> bool {
    let mut is_question = false;
    for transport in [Transport::Udp, Transport::Tcp] {
        let Some(question) = Question::read(message, transport) else { continue };
        is_question = true;
        assert!(question.name.len() <= message.len() * 3, "a name is far longer than its message");
        let records = (0..2000).map(|number| match number % 4 {
            0 => Record::Address(Ipv4Addr::from(number)),
            1 => Record::Name("web.1.shop.swarm.internal".to_owned()),
            2 => Record::Ipv6Address(u128::from(number).into()),
            _ => Record::Service(80, "web.1.shop.swarm.internal".to_owned()),
        });
        for answer in [Answer::Found(records.collect()), Answer::Missing, Answer::Failed] {
            let answer = question.answer(&answer);
            assert!(answer.len() <= question.longest, "an answer is too long");
            assert!(question.is_answered_by(&answer), "an answer does not belong to its question");
        }
    }
    let refusal = refused(message);
    assert!(refusal.is_none_or(|refusal| refusal.len() == HEADER));
    is_question
}

fn asked() -> Question {
    let message = question("example.org", TYPE_A, Some(1232));
    Question::read(&message, Transport::Udp).expect("the message is a valid question")
}

fn accept(answer: &[u8]) -> bool {
    let is_accepted = asked().is_answered_by(answer);
    assert!(
        !is_accepted || Question::read(answer, Transport::Udp).is_none(),
        "a query passes as an answer"
    );
    is_accepted
}
