//! The subcommands of `bench` and their options.

use bench::failover::Event;
use bench::limits::{self, experiment, neighbour};
use bench::measurement::kubernetes::Incident;
use clap::{Arg, ArgAction, Command};

pub fn command() -> Command {
    Command::new("bench")
        .about("Measures etcd servers under load")
        .subcommand_required(true)
        .subcommands([run(), compare(), sweep(), plot(), auth(), kubernetes(), interfaces(), database()])
        .subcommands([overload(), fairness(), failover(), echo()])
        .subcommands(limits_commands())
}

fn run() -> Command {
    Command::new("run")
        .about("Puts a load on a running server")
        .args(load())
        .arg(option("endpoint", "http://127.0.0.1:2379", "client URL of the server"))
        .arg(switch("filled", "the keys exist, so don't write them before reads"))
}

fn compare() -> Command {
    let rows = "measurements of docs/performance.md instead of --work: names or NAME*, separated by commas, or all";
    Command::new("compare")
        .about("Starts programs in turn, puts the same load on each, and prints medians and ratios")
        .args(load())
        .arg(Arg::new("rows").long("rows").help(rows))
        .arg(option("keys-preloaded", "1000000", "number of keys in the rows about large databases"))
        .arg(option("database-mib", "2048", "size of the database in the row scan-compaction"))
        .arg(option("members", "1", "number of members"))
        .arg(switch("plain", "use default flags instead of the production configuration, which `echo` lacks"))
        .args([rounds("5"), port(), server()])
}

fn sweep() -> Command {
    Command::new("sweep")
        .about("Measures at growing sizes; writes data and plots")
        .arg(Arg::new("names").long("names").help("the sweeps, separated by commas; without it, all"))
        .arg(switch("full", "include the largest sizes, which takes hours"))
        .arg(Arg::new("largest").long("largest").requires("full").help("with --full: the largest size to include"))
        .arg(option("directory", "docs/performance", "where to write data and plots"))
        .args([machine(), seconds("3"), rounds("3"), port(), server()])
}

fn plot() -> Command {
    Command::new("plot")
        .about("Draws the plots of measured sweeps again")
        .arg(option("directory", "docs/performance", "the directory with the data"))
        .arg(machine())
}

fn auth() -> Command {
    Command::new("auth")
        .about("Measures the cost of authentication, and the latency of requests during logins")
        .args([seconds("3"), rounds("5"), port()])
        .arg(option("verdict", "true", "fail if the first program exceeds a limit"))
        .arg(server())
}

fn kubernetes() -> Command {
    let load = "a: 100,000 nodes on one member; b: 30,000 nodes on three members with TLS; \
                fails unless the first program carries it";
    let load = Arg::new("load").long("load").value_parser(["a", "b"]).required_unless_present("report").help(load);
    let report =
        Arg::new("report").long("report").help("measure nothing; judge this saved run, and draw its plot again");
    let omitted = Arg::new("without").long("without").value_delimiter(',');
    let disk = "the disk space that a run may use in the temporary directory; default: twice its estimate";
    let details = [
        option("fraction", "1", "scales the numbers of objects and the rates"),
        option("stored", "1", "scales the numbers of pods and other keys once more, but not the rates"),
        option("minutes", "60", "length of each run"),
        option("compact-every", "300", "seconds between compactions"),
        option("interval", "60", "seconds that each set of figures covers"),
        omitted.value_parser(Incident::ALL.map(Incident::name)).help("incidents to leave out, separated by commas"),
        Arg::new("flag").long("flag").action(ArgAction::Append).help("NAME=--FLAG=VALUE; a setting for one server"),
        Arg::new("disk-gib").long("disk-gib").help(disk),
        option("directory", "target/kubernetes", "where results, plots and logs are kept"),
        machine(),
    ];
    Command::new("kubernetes")
        .about("Sends the requests of Kubernetes' API servers, with compactions and incidents, and gives a verdict")
        .args([load, report.conflicts_with_all(["load", "server"])])
        .args([port(), server().required(false).required_unless_present("report")])
        .args(details.map(|detail| detail.requires("load")))
}

fn interfaces() -> Command {
    let rows = "patterns for INTERFACE/NAME or INTERFACE/NAME@SIZE, separated by commas; * stands for any text";
    Command::new("interfaces")
        .about("Compares the CPU time of every call and command, on a small input and on a large one")
        .after_help("Needs a network namespace that has only loopback.")
        .arg(server().help("NAME=PROGRAM; first the measured etcd, then the reference; their tools are beside them"))
        .arg(Arg::new("v2-reference").long("v2-reference").help("the program of etcd 3.5, for the rows of the v2 API"))
        .arg(option("rows", "*", rows))
        .arg(switch("small", "leave out the large inputs"))
        .arg(Arg::new("table").long("table").help("a file with other rows, in the notation of interfaces/rows.txt"))
        .args([seconds("0.06"), rounds("3"), port()])
}

fn database() -> Command {
    let maintenance = "also measure puts to the first program during maintenance; needs twice the disk space";
    let remote_disk = "a directory on another disk for the joining member; it and the reader of the snapshot then get \
                       only idle processor time";
    let memory = "limit of a memory cgroup for the member during maintenance";
    Command::new("database")
        .about("Fills a large database with the first program, and starts each program on it")
        .arg(option("keys", "1000000", "number of keys"))
        .arg(option("value-bytes", "4096", "size of each value"))
        .arg(switch("maintenance", maintenance))
        .arg(Arg::new("remote-disk").long("remote-disk").requires("maintenance").help(remote_disk))
        .arg(Arg::new("memory-mib").long("memory-mib").requires("maintenance").help(memory))
        .args([port(), server()])
}

fn overload() -> Command {
    Command::new("overload")
        .about("Lets clients list all keys in a loop on a member in a memory cgroup, and measures small calls")
        .arg(option("memory-mib", "1024", "the limit of the cgroup"))
        .arg(option("database-mib", "2048", "the least size of the database"))
        .arg(option("clients", "100", "number of clients that list"))
        .arg(option("seconds", "600", "length of the run"))
        .arg(option("judge-latency", "true", "also fail if small calls of the first program are too slow"))
        .args([single_port(), server()])
}

fn fairness() -> Command {
    Command::new("fairness")
        .about("Measures the puts of one user while another writes without pause")
        .arg(option("verdict", "true", "fail if the user does not get its share from the first program"))
        .args([seconds("5"), rounds("3"), single_port(), server()])
}

fn failover() -> Command {
    let events = Event::NAMES.map(|(name, _)| name);
    let mixed =
        "mix the first program with each other one, and fail if 50 % more requests fail than with that one alone";
    Command::new("failover")
        .about("Counts the failed requests of three members while one member or link fails")
        .after_help("Needs root, nft, cc, and a network namespace that has only loopback.")
        .arg(Arg::new("events").long("events").value_delimiter(',').value_parser(events).help("default: all"))
        .arg(switch("mixed", mixed))
        .arg(option("rounds", "5", "number of runs of each event"))
        .arg(server())
}

fn echo() -> Command {
    Command::new("echo").about("Runs the minimal gRPC server").arg(option("port", "22700", "port to listen on"))
}

/// `bench limits`, and the hidden commands that it starts.
fn limits_commands() -> [Command; 3] {
    let measured = |arg: Arg| arg.required(false).required_unless_present_any(["list", "report"]);
    let limits = Command::new("limits")
        .about("Makes one thing worse step by step, and fails if the first program does worse than the second")
        .after_help("Needs root, unshare, taskset, ip, nft and cc.")
        .arg(Arg::new("curves").num_args(0..).help("names or PREFIX*; default: all"))
        .arg(switch("list", "print the curves and their steps"))
        .arg(switch("report", "measure nothing; judge the stored results, and draw their plots again"))
        .arg(measured(server().help("NAME=PROGRAM; first the judged server, then the reference")))
        .arg(measured(Arg::new("clients").long("clients").help("the program of tests/compatibility/clients/go/limits")))
        .arg(option("directory", "target/limits", "where results, plots and logs are kept"))
        .arg(
            Arg::new("steps")
                .long("steps")
                .value_delimiter(',')
                .value_parser(clap::value_parser!(u64))
                .help("measure only these steps, and keep the stored results of the others"),
        )
        .arg(
            Arg::new("rounds")
                .long("rounds")
                .default_value(limits::ROUNDS.to_string())
                .help("most rounds of a step in doubt"),
        )
        .arg(option("parallel", "4", "number of steps at a time, in curves that need little CPU time"));
    let experiment =
        Command::new(experiment::SUBCOMMAND).args(["curve", "step", "server", "clients", "logs"].map(Arg::new));
    let neighbour = Command::new(neighbour::SUBCOMMAND).arg(Arg::new("threads"));
    [limits, experiment.hide(true), neighbour.hide(true)]
}

/// The options that describe a load of small requests.
fn load() -> [Arg; 8] {
    let work =
        "the requests, separated by commas: put, range, local-range, txn, mixed-txn, fill, lease, grant, keep-alive";
    let rate = "requests per second (an open loop); with 0, each client waits for a response before it sends the next \
                request";
    [
        option("work", "put", work),
        option("clients", "100", "number of concurrent clients"),
        option("connections", "10", "number of connections that the clients share"),
        option("keys", "10000", "number of keys"),
        option("value-bytes", "256", "size of each value"),
        seconds("5"),
        option("requests", "0", "end after this number of requests instead"),
        option("rate", "0", rate),
    ]
}

fn server() -> Arg {
    let help = "NAME=PROGRAM; ratios compare the first with the others; the program `echo` is a minimal gRPC server";
    Arg::new("server").long("server").action(ArgAction::Append).required(true).help(help)
}

fn machine() -> Arg {
    Arg::new("machine").long("machine").help("description of the machine in the plots; default: its number of cores")
}

fn seconds(default: &'static str) -> Arg {
    option("seconds", default, "length of each run")
}

fn rounds(default: &'static str) -> Arg {
    option("rounds", default, "number of runs, of which the median counts")
}

fn port() -> Arg {
    option("port", "22700", "client port of the first member; the others use the ports after it")
}

fn single_port() -> Arg {
    port().help("client port of the member; it also uses the next port")
}

fn option(name: &'static str, default: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).default_value(default).help(help)
}

fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}
