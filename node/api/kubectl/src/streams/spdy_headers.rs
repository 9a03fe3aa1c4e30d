//! The header blocks of SPDY/3.1. All blocks in one direction form one zlib stream with a preset dictionary.

use std::collections::BTreeMap;

use flate2::{Decompress, FlushDecompress};

/// Size limit of a header block, before and after its decompression.
pub(super) const BLOCK_MAX: usize = 16 << 10;
/// The start of a zlib stream without a dictionary.
pub(super) const STREAM_START: &[u8] = &[0x78, 0x01];
/// A compressed header block without headers: four zero bytes in a stored deflate block, followed by an empty
/// deflate block as a flush.
pub(super) const NO_HEADERS: &[u8] = &[0, 4, 0, 0xfb, 0xff, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];

/// The dictionary of SPDY/3 (section 2.6.10.1) begins with these words. Each word is preceded by its length.
const WORDS: &str = "options,head,post,put,delete,trace,accept,accept-charset,accept-encoding,accept-language,\
    accept-ranges,age,allow,authorization,cache-control,connection,content-base,content-encoding,\
    content-language,content-length,content-location,content-md5,content-range,content-type,date,etag,expect,\
    expires,from,host,if-match,if-modified-since,if-none-match,if-range,if-unmodified-since,last-modified,\
    location,max-forwards,pragma,proxy-authenticate,proxy-authorization,range,referer,retry-after,server,te,\
    trailer,transfer-encoding,upgrade,user-agent,vary,via,warning,www-authenticate,method,get,status,200 OK,\
    version,HTTP/1.1,url,public,set-cookie,keep-alive,origin";
/// The rest of the dictionary.
const TEXT: &str = "100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505\
    203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request401 Unauthorized\
    403 Forbidden404 Not Found500 Internal Server Error501 Not Implemented503 Service Unavailable\
    Jan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMT\
    chunked,text/html,image/png,image/jpg,image/gif,application/xml,application/xhtml+xml,text/plain,\
    text/javascript,publicprivatemax-age=gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0.";
/// The Adler-32 checksum that identifies the dictionary in a zlib stream.
pub(super) const DICTIONARY_ID: [u8; 4] = [0xe3, 0xc6, 0xa7, 0xc2];
/// The flag of a zlib stream that has a dictionary.
const HAS_DICTIONARY: u8 = 0x20;
const DAMAGED: &str = "a SPDY header block is damaged or too long";

/// Headers by their names, which are in lower case.
pub(super) type Headers = BTreeMap<String, String>;

/// Reads the header blocks of a client.
#[derive(Debug, Default)]
pub(super) struct Inflater(Option<Decompress>);

impl Inflater {
    /// Reads the next block.
    ///
    /// # Errors
    /// When the block is damaged or too long. After such an error, later blocks cannot be read.
    pub(super) fn read(&mut self, mut block: &[u8]) -> Result<Headers, &'static str> {
        let is_first = self.0.is_none();
        let state = self.0.get_or_insert_with(|| Decompress::new(false));
        if is_first && block.split_off(..2).ok_or(DAMAGED)?[1] & HAS_DICTIONARY != 0 {
            block = block.strip_prefix(&DICTIONARY_ID).ok_or(DAMAGED)?;
            // The backend of flate2 cannot set a dictionary. Decompressing the dictionary as a stored block fills
            // the window in the same way.
            let dictionary = dictionary();
            let [low, high, ..] = dictionary.len().to_le_bytes();
            inflate(state, &[&[0, low, high, !low, !high], &dictionary[..]].concat())?;
        }
        parse(&inflate(state, block)?).ok_or(DAMAGED)
    }
}

pub(super) fn dictionary() -> Vec<u8> {
    let word = |it: &str| [&(it.len() as u64).to_be_bytes()[4..], it.as_bytes()].concat();
    WORDS.split(',').flat_map(word).chain(TEXT.bytes()).collect()
}

fn inflate(state: &mut Decompress, block: &[u8]) -> Result<Vec<u8>, &'static str> {
    let (mut plain, before) = (Vec::with_capacity(BLOCK_MAX), state.total_in());
    let is_valid = state.decompress_vec(block, &mut plain, FlushDecompress::Sync).is_ok();
    let is_whole = state.total_in() - before == block.len() as u64 && plain.len() < BLOCK_MAX;
    if is_valid && is_whole { Ok(plain) } else { Err(DAMAGED) }
}

fn parse(mut plain: &[u8]) -> Option<Headers> {
    fn number(plain: &mut &[u8]) -> Option<usize> {
        Some(u32::from_be_bytes(plain.split_off(..4)?.try_into().ok()?) as usize)
    }
    fn text(plain: &mut &[u8]) -> Option<String> {
        let length = number(plain)?;
        String::from_utf8(plain.split_off(..length)?.to_vec()).ok()
    }
    let mut headers = Headers::new();
    for _ in 0..number(&mut plain)? {
        headers.insert(text(&mut plain)?.to_ascii_lowercase(), text(&mut plain)?);
    }
    plain.is_empty().then_some(headers)
}
