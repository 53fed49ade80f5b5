//! Encodes nftables transactions as netlink messages with nested attributes, and parses the kernel's replies.

/// Netlink subsystem number of nftables, in the high byte of a message type.
const SUBSYS: u16 = 10;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
const NLM_F_REQUEST: u16 = 1;
const NESTED: u16 = 0x8000;
/// Size of the netlink header in bytes.
const HEADER: usize = 16;

/// Message types of nftables used by this crate.
#[derive(Debug, Clone, Copy)]
#[repr(u16)]
pub(super) enum Kind {
    NewTable = 0,
    DelTable = 2,
    NewChain = 3,
    DelChain = 5,
    NewRule = 6,
    DelRule = 8,
    NewSet = 9,
    DelSet = 11,
    NewSetElem = 12,
    DelSetElem = 14,
    GetGen = 16,
}

impl Kind {
    fn number(self) -> u16 {
        (SUBSYS << 8) | self as u16
    }
}

/// Flag of messages that create an object, beside `NLM_F_REQUEST`.
pub(super) const CREATE: u16 = 0x400;
/// Flag that requests an acknowledgement. One message of each transaction sets it, so that there is always a reply to
/// read: older kernels don't acknowledge the end of a batch.
pub(super) const ACK: u16 = 4;
/// Flag that requests all objects.
pub(super) const DUMP: u16 = 0x300;
/// Flag that appends a rule to its chain.
pub(super) const APPEND: u16 = 0x800;
/// `NFT_REG_1`.
pub(super) const REG: u32 = 1;

/// A table, by its address family and its name.
#[derive(Debug, Clone, Copy)]
pub(super) struct Table<'a> {
    pub family: i32,
    pub name: &'a str,
}

/// Type of a base chain, with the packets that pass it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Hook<'a> {
    /// The first packet of each connection that arrives.
    NatPrerouting,
    /// The first packet of each connection that a program opens.
    NatOutput,
    /// Each frame that arrives on this link.
    Ingress(&'a str),
}

/// Builder of a transaction, which the kernel applies as a whole or not at all.
#[derive(Debug, Default)]
pub(super) struct Batch {
    bytes: Vec<u8>,
    seq: u32,
}

impl Batch {
    /// Starts a transaction.
    pub fn begin() -> Self {
        let mut batch = Self::default();
        batch.raw(BATCH_BEGIN, 0, libc::AF_UNSPEC, SUBSYS, |_| {});
        batch
    }

    /// Adds a message for an address family.
    pub fn message(&mut self, family: i32, kind: Kind, flags: u16, attrs: impl FnOnce(&mut Attrs)) {
        self.raw(kind.number(), flags, family, 0, attrs);
    }

    /// Deletes a table, if it exists.
    pub fn delete_table(&mut self, table: Table) {
        // Creating an existing table succeeds. It ensures that the next message can delete the table.
        self.message(table.family, Kind::NewTable, CREATE | ACK, |a| {
            a.text(1, table.name);
        });
        self.message(table.family, Kind::DelTable, 0, |a| a.text(1, table.name));
    }

    /// Creates an empty table, in place of any other of its name.
    pub fn reset_table(&mut self, table: Table) {
        self.delete_table(table);
        self.message(table.family, Kind::NewTable, CREATE, |a| {
            a.text(1, table.name);
        });
    }

    /// Creates a chain that accepts the packets which none of its rules decides about.
    pub fn base_chain(&mut self, table: Table, name: &str, hook: Hook, priority: i32) {
        let (kind, number) = match hook {
            Hook::NatPrerouting => ("nat", libc::NF_INET_PRE_ROUTING),
            Hook::NatOutput => ("nat", libc::NF_INET_LOCAL_OUT),
            Hook::Ingress(_) => ("filter", libc::NF_NETDEV_INGRESS),
        };
        self.message(table.family, Kind::NewChain, CREATE, |a| {
            a.text(1, table.name);
            a.text(3, name);
            a.text(7, kind);
            a.nest(4, |a| {
                a.be32(1, number.unsigned_abs());
                a.bytes(2, &priority.to_be_bytes());
                if let Hook::Ingress(link) = hook {
                    a.text(3, link);
                }
            });
        });
    }

    /// Appends a rule to a chain.
    pub fn rule(&mut self, table: Table, chain: &str, exprs: impl FnOnce(&mut Attrs)) {
        self.message(table.family, Kind::NewRule, CREATE | APPEND, |a| {
            a.text(1, table.name);
            a.text(2, chain);
            a.nest(4, exprs);
        });
    }

    /// Ends the transaction and returns its bytes.
    pub fn end(mut self) -> Vec<u8> {
        self.raw(BATCH_END, 0, libc::AF_UNSPEC, SUBSYS, |_| {});
        self.bytes
    }

    /// Returns the request for the number of the namespace's last transaction. It isn't part of a transaction.
    pub fn get_generation() -> Vec<u8> {
        let mut batch = Self::default();
        batch.raw(Kind::GetGen.number(), 0, libc::AF_UNSPEC, 0, |_| {});
        batch.bytes
    }

    fn raw(
        &mut self,
        kind: u16,
        flags: u16,
        family: i32,
        res_id: u16,
        attrs: impl FnOnce(&mut Attrs),
    ) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; 4]);
        self.bytes.extend_from_slice(&kind.to_ne_bytes());
        self.bytes
            .extend_from_slice(&(flags | NLM_F_REQUEST).to_ne_bytes());
        self.bytes.extend_from_slice(&self.seq.to_ne_bytes());
        self.bytes.extend_from_slice(&[0; 4]);
        self.bytes.push(u8::try_from(family).unwrap_or_default());
        self.bytes.push(0);
        self.bytes.extend_from_slice(&res_id.to_be_bytes());
        self.seq += 1;
        attrs(&mut Attrs(&mut self.bytes));
        let len = u32::try_from(self.bytes.len() - start).unwrap_or(u32::MAX);
        if let Some(head) = self.bytes.get_mut(start..start + 4) {
            head.copy_from_slice(&len.to_ne_bytes());
        }
    }
}

/// Returns a message for an address family outside a transaction.
pub(super) fn standalone(
    family: i32,
    kind: u16,
    flags: u16,
    attrs: impl FnOnce(&mut Attrs),
) -> Vec<u8> {
    let mut batch = Batch::default();
    batch.raw(kind, flags, family, 0, attrs);
    batch.bytes
}

/// Appends attributes to a message or to an outer attribute.
pub(super) struct Attrs<'a>(&'a mut Vec<u8>);

impl Attrs<'_> {
    fn attr(&mut self, kind: u16, fill: impl FnOnce(&mut Vec<u8>)) {
        let start = self.0.len();
        self.0.extend_from_slice(&[0; 2]);
        self.0.extend_from_slice(&kind.to_ne_bytes());
        fill(self.0);
        // Callers keep attributes below 64 KiB: names and elements are short.
        let len = u16::try_from(self.0.len() - start).unwrap_or(u16::MAX);
        if let Some(head) = self.0.get_mut(start..start + 2) {
            head.copy_from_slice(&len.to_ne_bytes());
        }
        self.0.resize(self.0.len().next_multiple_of(4), 0);
    }

    /// Appends a string, terminated by NUL.
    pub fn text(&mut self, kind: u16, text: &str) {
        self.attr(kind, |b| {
            b.extend_from_slice(text.as_bytes());
            b.push(0);
        });
    }

    /// Appends a number in network byte order.
    pub fn be32(&mut self, kind: u16, value: u32) {
        self.attr(kind, |b| b.extend_from_slice(&value.to_be_bytes()));
    }

    /// Appends raw bytes.
    pub fn bytes(&mut self, kind: u16, value: &[u8]) {
        self.attr(kind, |b| b.extend_from_slice(value));
    }

    /// Appends attributes that are encoded already.
    pub fn encoded(&mut self, attrs: &[u8]) {
        self.0.extend_from_slice(attrs);
    }

    /// Appends an attribute that contains others.
    pub fn nest(&mut self, kind: u16, fill: impl FnOnce(&mut Attrs)) {
        self.attr(kind | NESTED, |b| fill(&mut Attrs(b)));
    }

    /// Appends an expression of a rule: `LIST_ELEM { NAME, DATA { … } }`.
    pub fn expr(&mut self, name: &str, fill: impl FnOnce(&mut Attrs)) {
        self.nest(1, |a| {
            a.text(1, name);
            a.nest(2, fill);
        });
    }
}

/// Message in the kernel's reply.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// Success.
    Ack,
    /// Refusal, with its errno.
    Refused(i32),
    /// Number of the namespace's last transaction.
    Generation(u32),
    /// Any other message. It is ignored.
    Other,
}

/// Splits a reply into messages. Stops at the first malformed one.
pub(super) fn replies(mut bytes: &[u8]) -> Vec<Reply> {
    let mut all = Vec::new();
    while let Some((len, kind)) = header(bytes) {
        let Some(message) = bytes.get(..len) else {
            break;
        };
        let body = message.get(HEADER..).unwrap_or_default();
        all.push(match kind {
            // NLMSG_ERROR: a negated errno, or 0 for success.
            2 => match word(body) {
                Some(0) => Reply::Ack,
                Some(n) => Reply::Refused(i32::from_ne_bytes(n.to_ne_bytes()).saturating_neg()),
                None => Reply::Other,
            },
            // NFT_MSG_NEWGEN: the first attribute, behind 4 bytes of nfgenmsg, is the number (1).
            0x0a0f => match body.get(8..12) {
                Some(&[a, b, c, d]) if body.get(6) == Some(&1) => {
                    Reply::Generation(u32::from_be_bytes([a, b, c, d]))
                }
                _ => Reply::Other,
            },
            _ => Reply::Other,
        });
        bytes = bytes.get(len.next_multiple_of(4)..).unwrap_or_default();
    }
    all
}

fn word(bytes: &[u8]) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(..4)?.try_into().ok()?))
}

/// Returns the types and values of encoded attributes. Stops at the first malformed one.
pub(in crate::linux) fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let &[a, b, c, d, ..] = bytes else {
            return None;
        };
        let len = usize::from(u16::from_ne_bytes([a, b]));
        let value = bytes.get(4..len)?;
        bytes = bytes.get(len.next_multiple_of(4)..).unwrap_or_default();
        Some((u16::from_ne_bytes([c, d]) & !NESTED, value))
    })
}

/// Returns the length and the type of the first message.
pub(in crate::linux) fn header(bytes: &[u8]) -> Option<(usize, u16)> {
    let len = usize::try_from(word(bytes)?).ok()?;
    let kind = u16::from_ne_bytes(bytes.get(4..6)?.try_into().ok()?);
    (len >= HEADER).then_some((len, kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn attributes_are_padded_and_have_their_length() {
        let mut bytes = Vec::new();
        let mut attrs = Attrs(&mut bytes);
        attrs.text(1, "ab");
        attrs.nest(2, |a| a.be32(3, 7));
        assert_eq!(
            bytes,
            [
                7, 0, 1, 0, b'a', b'b', 0, 0, 12, 0, 2, 0x80, 8, 0, 3, 0, 0, 0, 0, 7
            ]
        );
    }

    #[test]
    fn a_transaction_has_a_begin_and_an_end_message() {
        let mut batch = Batch::begin();
        batch.message(libc::AF_INET, Kind::NewTable, 0, |a| a.text(1, "clusterd"));
        let bytes = batch.end();
        assert_eq!(bytes.len(), 20 + 36 + 20);
        assert_eq!(&bytes[4..6], &BATCH_BEGIN.to_ne_bytes());
        assert_eq!(&bytes[18..20], &[0, 10]);
        assert_eq!(&bytes[24..26], &0x0a00_u16.to_ne_bytes());
    }

    proptest! {
        #[test]
        fn no_reply_causes_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = replies(&bytes);
            let _ = attributes(&bytes).count();
        }
    }
}
