//! What the transport and the node both know about another member.

/// What runs at the other end of the stream on which a member takes this one's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Quorate, which announces bound proposals.
    Current,
    /// etcd 3.4 to 3.7.
    Etcd,
    /// Neither of them, as far as its headers show.
    Unknown,
}

impl Program {
    /// Whether it appends a proposal that carries a term only while it leads that term, and never forwards it.
    pub fn takes_bound_proposals(self) -> bool {
        self != Program::Unknown
    }
}
