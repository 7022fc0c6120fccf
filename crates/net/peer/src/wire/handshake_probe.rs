//! Tells whether TLS handshakes with a member fail because the link loses large packets.
//!
//! A handshake has large packets itself, for its keys and certificates. So no request can test such a link, and the member
//! looks like one that is frozen. But a TLS server that runs rejects an invalid handshake with an alert, and both of these
//! messages are small.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::connection::{dial, secure};
use super::handshakes;
use super::url::PeerUrl;
use crate::config::Dialing;

/// A record with a ClientHello that has no content (RFC 8446, sections 4 and 5.1).
const EMPTY_HELLO: [u8; 9] = [tls::HANDSHAKE_RECORD, 3, 1, 0, 4, 1, 0, 0, 0];
/// The first byte of a record with an alert.
const ALERT_RECORD: u8 = 0x15;

/// Whether a handshake with `url` stalls while the server there responds promptly to small messages. It takes at most
/// `duration`. The server logs these messages, so call it only if a request is overdue.
///
/// A frozen process sends no alert, and a firewall against new connections lets none begin. On a slow link the alert is late.
/// A starved process, at either end, may run for a moment, so there must be two alerts with a pause between them.
pub async fn handshake_loses_large_packets(url: &str, dialing: &Dialing, duration: Duration) -> bool {
    let Some(url) = PeerUrl::parse(url).ok().filter(|url| url.tls && !url.unix) else { return false };
    let (began, quarter) = (Instant::now(), duration / 4);
    let Ok(Ok(plain)) = timeout_at(began + quarter, dial(&url, dialing, dialing.write_timeout)).await else {
        return false;
    };
    let gets_alerts = async {
        for sent_at in [began + quarter, began + 3 * quarter] {
            sleep_until(sent_at).await;
            if !gets_alert(&url, dialing, sent_at + quarter).await {
                return false;
            }
        }
        true
    };
    tokio::select! {
        biased;
        // A handshake that fails has not stalled either.
        _ended = secure(plain, &url, dialing, dialing.write_timeout) => false,
        gets_alerts = gets_alerts => gets_alerts,
    }
}

/// Only an alert counts, because a proxy before a frozen member may close the connection by itself.
async fn gets_alert(url: &PeerUrl, dialing: &Dialing, deadline: Instant) -> bool {
    let (url, dialing) = (url.clone(), dialing.clone());
    let first_byte = async move {
        let mut plain = dial(&url, &dialing, dialing.write_timeout).await.map_err(io::Error::other)?;
        plain.write_all(&EMPTY_HELLO).await?;
        plain.read_u8().await
    };
    // If the thread for handshakes is busy, it must delay this exchange too.
    let outcome = timeout_at(deadline, handshakes::run(timeout_at(deadline, first_byte))).await;
    matches!(outcome, Ok(Ok(Ok(Ok(ALERT_RECORD)))))
}
