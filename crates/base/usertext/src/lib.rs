//! Reads text as people, their editors and their shells write it: the encodings of files, the values of environment
//! variables, endpoints, and the URLs of members.
//!
//! The server and the command-line tools share these functions. The crate opens no file, and knows no flag.

mod encoding;
mod endpoint;
mod member_urls;
mod variable;

pub use encoding::{decode_text, decode_text_lossy, is_utf16, strip_byte_order_mark};
pub use endpoint::{parse_endpoint, skip_invalid_endpoints, split_endpoints};
pub use member_urls::{
    NamedUrls, check_advertise, check_bind, join_named_urls, join_urls, parse_named_urls, parse_url, parse_url_list,
};
pub use variable::trim_env_value;
