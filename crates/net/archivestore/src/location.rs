//! The URL of an archive.

use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;

const NO_CREDENTIALS: &str = "credentials belong in environment variables, because other users can see a command line";

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Folder(PathBuf),
    Bucket(BucketLocation),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BucketLocation {
    pub service: Service,
    pub bucket: String,
    /// Without a slash at either end; may be empty.
    pub prefix: String,
    /// From the query. The names are among `Service::options`.
    pub options: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Service {
    S3,
    Google,
    Azure,
}

impl Service {
    fn of_scheme(scheme: &str) -> Option<Service> {
        match scheme.to_ascii_lowercase().as_str() {
            "s3" => Some(Service::S3),
            "gs" => Some(Service::Google),
            "az" => Some(Service::Azure),
            _ => None,
        }
    }

    /// What a query may set. None of it is secret.
    fn options(self) -> &'static [&'static str] {
        match self {
            Service::S3 => {
                &["endpoint", "region", "virtual_hosted_style_request", "server_side_encryption", "sse_kms_key_id"]
            }
            Service::Google => &["endpoint"],
            Service::Azure => &["endpoint", "account_name"],
        }
    }
}

impl Location {
    pub fn parse(url: &str) -> Result<Location, String> {
        let url = unquoted(url);
        if url.is_empty() {
            return Err("the URL is empty".into());
        }
        if has_placeholder(url) {
            return Err(
                "it contains a variable that was not replaced; a path that really has one needs a file:// URL, \
                        with %24 for \"$\" and %7B for \"{\""
                    .into(),
            );
        }
        let Some((scheme, rest)) = split_scheme(url) else { return plain_path(url).map(Location::Folder) };
        if scheme.eq_ignore_ascii_case("file") {
            return folder(rest).map(Location::Folder);
        }
        let service = Service::of_scheme(scheme).ok_or(
            "the URL must be a path, or begin with file://, s3://, gs:// or az://; \
             for a server that speaks S3, write s3://BUCKET/PREFIX?endpoint=https://HOST",
        )?;
        let rest = rest.strip_prefix("//").ok_or_else(|| format!("write {scheme}://BUCKET/PREFIX"))?;
        bucket(service, rest).map(Location::Bucket)
    }
}

/// The URL for logs and messages: without a user name, a password, and the values of unknown options.
pub fn display_url(url: &str) -> String {
    let url = unquoted(url);
    let Some((scheme, rest)) = split_scheme(url) else { return url.to_owned() };
    if scheme.eq_ignore_ascii_case("file") {
        return url.to_owned();
    }
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    let known = Service::of_scheme(scheme).map_or(&[][..], Service::options);
    let options = query.split('&').filter(|pair| !pair.is_empty()).map(|pair| match pair.split_once('=') {
        Some((name, value)) if known.contains(&name) && !has_secret(value) => pair.to_owned(),
        Some((name, _)) => format!("{name}=***"),
        None => "***".to_owned(),
    });
    let query = options.collect::<Vec<_>>().join("&");
    let place = match place.rsplit_once('@') {
        Some((_, host)) if has_user(place.trim_start_matches('/')) => format!("//***@{host}"),
        _ => place.to_owned(),
    };
    format!("{scheme}:{place}{}{query}", if query.is_empty() { "" } else { "?" })
}

/// Without the blanks and quotes that environment files leave around a value.
pub(crate) fn unquoted(text: &str) -> &str {
    let text = usertext::strip_byte_order_mark(text).trim();
    ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote)).unwrap_or(text)
}

/// `s3:/bucket` is a mistyped URL, not a relative path.
fn split_scheme(url: &str) -> Option<(&str, &str)> {
    let (scheme, rest) = url.split_once(':')?;
    let is_known = Service::of_scheme(scheme).is_some() || scheme.eq_ignore_ascii_case("file");
    let is_word = !scheme.is_empty() && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'+');
    (is_known || (is_word && rest.starts_with('/'))).then_some((scheme, rest))
}

/// A secret key may contain slashes, so the `@` can come after the first one.
fn has_user(place: &str) -> bool {
    place.contains('@') && place.split('/').next().is_some_and(|host| host.contains([':', '@']))
}

fn has_secret(value: &str) -> bool {
    percent_decode_str(value).any(|byte| byte == b'@' || byte == b'?')
}

fn decoded(text: &str) -> Result<String, String> {
    Ok(percent_decode_str(text).decode_utf8().map_err(|_| "the URL is not valid UTF-8")?.into_owned())
}

/// As shells, Kubernetes, systemd's environment files and templates write them.
fn has_placeholder(url: &str) -> bool {
    let begins_name = |rest: &str| rest.starts_with(|next: char| next.is_ascii_alphabetic() || "({_".contains(next));
    url.split('$').skip(1).any(begins_name) || url.contains("{{") || (url.contains('<') && url.contains('>'))
}

/// A folder in the working directory is lost with the member, so nothing that may name another place becomes one.
fn plain_path(path: &str) -> Result<PathBuf, String> {
    let first = path.split('/').next().unwrap_or(path);
    let is_host =
        first.len() < path.len() && first.contains('.') && !first.starts_with('.') && !Path::new(first).is_dir();
    let advice = if path.starts_with("arn:") {
        "an ARN is not a URL; write s3://BUCKET/PREFIX"
    } else if path[first.len()..].starts_with("//") && !first.is_empty() && !first.starts_with('.') {
        "a URL has a colon before the two slashes; for a directory of this name, begin with \"./\""
    } else if ["off", "none", "no", "false", "null", "on", "yes", "true"].contains(&path.to_lowercase().as_str()) {
        "name a directory or a bucket; to have no archive, leave the flag out or empty"
    } else if path.starts_with('%') {
        "only systemd replaces a specifier; write the whole path"
    } else if path.starts_with('~') {
        "only a shell replaces \"~\"; write the whole path"
    } else if first.contains([':', '\\', '@']) || path.starts_with("//") || is_host {
        "it seems to name another machine; mount its share and write the path of the mount, or write \
         s3://BUCKET/PREFIX?endpoint=https://HOST; for a directory of this name, begin with \"./\""
    } else {
        return Ok(path.into());
    };
    Err(advice.into())
}

fn folder(rest: &str) -> Result<PathBuf, String> {
    let path = rest.strip_prefix("//localhost").or_else(|| rest.strip_prefix("//")).unwrap_or(rest);
    if !path.starts_with('/') {
        return Err("a file URL needs an absolute path after its two slashes, as in file:///var/backups/etcd".into());
    }
    Ok(decoded(path)?.into())
}

fn bucket(service: Service, rest: &str) -> Result<BucketLocation, String> {
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    if has_user(place) {
        return Err(NO_CREDENTIALS.into());
    }
    let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
    if bucket.is_empty() || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)) {
        return Err("the name of a bucket must follow the two slashes; a server goes into ?endpoint=URL".into());
    }
    let mut options = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').ok_or("an option must have the form NAME=VALUE")?;
        if !service.options().contains(&name) {
            let known = service.options().join(", ");
            return Err(format!("the option {name:?} is unknown (known: {known}); {NO_CREDENTIALS}"));
        }
        if has_secret(value) {
            return Err(format!("{name} contains \"@\" or \"?\"; options are joined by \"&\", and {NO_CREDENTIALS}"));
        }
        if value.is_empty() || options.iter().any(|(known, _)| known == name) {
            return Err(format!("the option {name} needs exactly one value"));
        }
        options.push((name.to_owned(), decoded(value)?));
    }
    let prefix = decoded(prefix)?.trim_matches('/').to_owned();
    Ok(BucketLocation { service, bucket: bucket.to_owned(), prefix, options })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_and_file_urls_are_folders() {
        for url in ["/a b", "file:///a%20b", "file:/a b", "file://localhost/a b", " \"file:///a b\"\r\n"] {
            assert_eq!(Location::parse(url), Ok(Location::Folder("/a b".into())), "{url}");
        }
        assert_eq!(Location::parse("./backup-12:00"), Ok(Location::Folder("./backup-12:00".into())));
    }

    #[test]
    fn a_bucket_has_a_prefix_and_options() {
        let options = vec![("endpoint".into(), "http://h:9".into()), ("region".into(), "r".into())];
        let expected = BucketLocation { service: Service::S3, bucket: "b".into(), prefix: "x/y".into(), options };
        assert_eq!(Location::parse("S3://b/x/y/?endpoint=http%3A//h:9&region=r"), Ok(Location::Bucket(expected)));
    }

    #[test]
    fn mistakes_are_named() {
        for (url, reason) in [
            (" ", "is empty"),
            ("file://var/backups", "absolute path"),
            ("s3:/bucket", "write s3://BUCKET/PREFIX"),
            ("https://host/bucket", "?endpoint="),
            ("s3://host:9000/bucket", "?endpoint="),
            ("gs://bucket?region=r", "\"region\" is unknown (known: endpoint)"),
            ("s3://id:se/cret@bucket", "environment variables"),
            ("s3://bucket?region=a&region=b", "exactly one value"),
            ("nas.example.test:/export", "another machine"),
            ("minio.example.test/backups", "another machine"),
            ("//nas/share", "another machine"),
            (r"\\nas\share", "another machine"),
            ("arn:aws:s3:::backups", "an ARN"),
            ("s3//backups/x", "a colon"),
            ("Off", "leave the flag out"),
            ("%S/backups", "only systemd"),
            ("~/backups", "only a shell"),
            ("$(BACKUP_URL)", "not replaced"),
            ("/mnt/${CLUSTER}", "not replaced"),
            ("s3://bucket/{{ .Release.Name }}", "not replaced"),
        ] {
            let error = Location::parse(url).unwrap_err();
            assert!(error.contains(reason), "{url}: {error}");
        }
    }

    #[test]
    fn secrets_are_not_shown() {
        for (url, shown) in [
            ("s3://id:se/cret@bucket/x", "s3://***@bucket/x"),
            ("s3://bucket/a@b?region=r&secret_access_key=s", "s3://bucket/a@b?region=r&secret_access_key=***"),
            ("s3://bucket?endpoint=http://id:s%40host", "s3://bucket?endpoint=***"),
            ("https://host/c?sig=s", "https://host/c?sig=***"),
            ("/var/a@b", "/var/a@b"),
        ] {
            assert_eq!(display_url(url), shown);
        }
    }
}
