//! Generates the manual page and the completion scripts of `etcd` from the table of flags. `packaging/build` calls the
//! program for them.

mod completion;
mod manual;

/// The output of `etcd __manual` and `etcd __completion bash|zsh|fish`; `None` for other arguments.
pub fn output(args: &[String]) -> Option<String> {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args.as_slice() {
        ["__manual"] => Some(manual::page()),
        ["__completion", "bash"] => Some(completion::bash()),
        ["__completion", "zsh"] => Some(completion::zsh()),
        ["__completion", "fish"] => Some(completion::fish()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use config::table::{FLAGS, Status};

    fn run(args: &str) -> Option<String> {
        super::output(&args.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn every_flag_is_in_every_text() {
        let texts =
            ["__manual", "__completion bash", "__completion zsh", "__completion fish"].map(|args| run(args).unwrap());
        for flag in FLAGS.iter().filter(|flag| flag.status != Status::Hidden) {
            assert!(
                texts[0].contains(&format!("\\-\\-{}\\f", flag.name.replace('-', "\\-"))),
                "{} in the manual",
                flag.name
            );
            assert!(texts[1].contains(&format!(" --{} ", flag.name)), "{} for bash", flag.name);
            assert!(texts[2].contains(&format!("'--{}", flag.name)), "{} for zsh", flag.name);
            assert!(texts[3].contains(&format!("-l {} ", flag.name)), "{} for fish", flag.name);
        }
        assert!(texts[0].contains(".SS \"gateway start\"") && texts[0].contains("grpc\\-proxy start"));
        for (text, flag) in
            texts[1..].iter().zip([" --resolver-prefix ", "'--resolver-prefix=[", "-l resolver-prefix "])
        {
            assert!(text.contains(flag), "flags of the proxies are completed");
        }
        assert_eq!(run("__completion tcsh"), None);
        assert_eq!(run("--name a"), None);
    }
}
