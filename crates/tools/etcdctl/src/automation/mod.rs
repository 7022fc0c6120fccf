//! The commands that keep a cluster healthy: `autopilot`, `member can-stop`, `member ready`, `member repair` and
//! `member replace`.

mod can_stop;
mod members;
mod ready;
mod repair;
mod replace;
mod settings;
mod status;

use cli::Command;

pub use self::can_stop::COMMAND as CAN_STOP;
pub use self::members::find as find_member;
pub use self::ready::COMMAND as READY;
pub use self::repair::COMMAND as REPAIR;
pub use self::replace::COMMAND as REPLACE;

pub const AUTOPILOT: Command = Command {
    name: "autopilot",
    short: "Shows and controls the automatic changes of members and of the leader",
    subcommands: &[status::COMMAND, settings::PAUSE, settings::RESUME, settings::SET_SIZE],
    is_addition: true,
    ..Command::DEFAULT
};
