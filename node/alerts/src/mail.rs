//! A message as an e-mail.

use std::time::{Duration, UNIX_EPOCH};

use lettre::message::header::{ContentType, MIME_VERSION_1_0};
use lettre::{Address, Message};

use crate::text::Letter;

const RECIPIENTS_MAX: usize = 20;
/// From RFC 5321.
const ADDRESS_MAX: usize = 254;

/// A valid sender, and at least one valid recipient.
#[derive(Debug)]
pub struct Addresses {
    from: Address,
    to: Vec<Address>,
}

impl Addresses {
    /// Checks the addresses.
    ///
    /// # Errors
    /// The reason, for users.
    pub fn parse(from: &str, to: &[String]) -> Result<Self, String> {
        if from.is_empty() || !(1..=RECIPIENTS_MAX).contains(&to.len()) {
            return Err(format!(
                "e-mail needs a sender (--from) and 1 to {RECIPIENTS_MAX} recipients (--to)"
            ));
        }
        let parse = |text: &str| {
            let is_plain = text.len() <= ADDRESS_MAX
                && text.bytes().all(|it| it.is_ascii_graphic() && !b"<>\"".contains(&it));
            let address = text.parse::<Address>().ok().filter(|_| is_plain);
            address.ok_or("an e-mail address is invalid: write NAME@DOMAIN, in ASCII")
        };
        Ok(Self {
            from: parse(from)?,
            to: to.iter().map(|it| parse(it)).collect::<Result<_, _>>()?,
        })
    }

    /// The commands of SMTP that name sender and recipients.
    pub fn envelope(&self) -> (String, Vec<String>) {
        let recipients = self.to.iter().map(|it| format!("RCPT TO:<{it}>"));
        (format!("MAIL FROM:<{}>", self.from), recipients.collect())
    }

    /// What follows the command DATA, up to the final dot.
    ///
    /// # Errors
    /// The reason, for users.
    pub fn data(&self, letter: &Letter<'_>) -> Result<String, String> {
        let head = Message::builder()
            .from(self.from.clone().into())
            .date(UNIX_EPOCH + Duration::from_millis(letter.message.at.as_millis()))
            .message_id(Some(format!("<{}@{}>", letter.id(), self.from.domain())))
            .subject(letter.title())
            .header(MIME_VERSION_1_0)
            .header(ContentType::TEXT_PLAIN);
        let head = self.to.iter().fold(head, |head, it| head.to(it.clone().into()));
        let body = format!("{}\n{}", letter.body(usize::MAX), letter.link(&letter.message.alerts));
        let mail = head.body(body).map_err(|error| error.to_string())?.formatted();
        Ok(String::from_utf8_lossy(&mail).replace("\r\n.", "\r\n..") + "\r\n.")
    }
}
