//! `top` in a terminal: redraws the screen after each interval, key and change of size.

use std::pin::pin;

use cli::exit::Exit;
use cli::print;
use ctl_common::signals::Signals;
use ctl_common::terminal::{END_OF_INPUT, INTERRUPT};
use os::terminal::RawMode;
use tokio::io::AsyncReadExt;
use tokio::signal::unix::{SignalKind, signal};

use super::screen::{self, Column, Layout};
use super::{Members, Options, Report};

/// The size for terminals that don't report theirs.
const SIZE_DEFAULT: (usize, usize) = (80, 24);

pub async fn run(members: &Members<'_>, mut reports: Vec<Report>, options: Options) -> Result<(), Exit> {
    let failed = |error: std::io::Error| Exit::error(format!("cannot use the terminal: {error}"));
    let (mut signals, mut resized) = (Signals::listen()?, signal(SignalKind::window_change()).map_err(failed)?);
    let _raw_mode = RawMode::new().map_err(failed)?;
    let _screen = AlternateScreen::enter()?;
    let (mut keys, mut sort) = (tokio::io::stdin(), options.sort);
    loop {
        let mut next = pin!(async {
            tokio::time::sleep(options.interval).await;
            members.ask().await
        });
        reports = loop {
            draw(&reports, &Layout { sort, limit: options.limit, size: Some(size()) })?;
            tokio::select! {
                reports = &mut next => break reports,
                () = signals.wait() => return Ok(()),
                _ = resized.recv() => {}
                key = keys.read_u8() => match key {
                    Ok(b'q' | b'Q' | INTERRUPT | END_OF_INPUT) | Err(_) => return Ok(()),
                    Ok(key) => sort = Column::of_key(key).unwrap_or(sort),
                },
            }
        };
    }
}

/// Columns and rows.
fn size() -> (usize, usize) {
    os::terminal::size().unwrap_or(SIZE_DEFAULT)
}

/// Overwrites line by line instead of clearing the screen, which would flicker.
fn draw(reports: &[Report], layout: &Layout) -> Result<(), Exit> {
    let lines: Vec<String> = screen::lines(reports, layout).iter().map(|line| format!("\x1b[2K{line}")).collect();
    print(&format!("\x1b[H{}\x1b[J", lines.join("\n")))
}

/// A screen without a cursor and without line wrapping. The previous one returns when this is dropped.
struct AlternateScreen;

impl AlternateScreen {
    fn enter() -> Result<AlternateScreen, Exit> {
        print("\x1b[?1049h\x1b[?25l\x1b[?7l").map(|()| AlternateScreen)
    }
}

impl Drop for AlternateScreen {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _gone = print("\x1b[?7h\x1b[?25h\x1b[?1049l");
    }
}
