//! Health checks of OpenSSL servers whose algorithms the agent lacks.

use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

use breaker_tests::harness::{Agent, Ended, Folder, wait_for};

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";
const P521: &str = "ec -pkeyopt ec_paramgen_curve:P-521";

/// A name, the key of the CA, the key and signature of the server's certificate, and the server's options.
const CASES: [(&str, &str, &str, &str); 10] = [
    ("p521-ca", P521, P256, ""),
    ("ed448-ca", "ed448", P256, ""),
    ("small-rsa-ca", "rsa:1024", P256, ""),
    ("sha512", P256, "ed25519 -sha512", ""),
    ("sha1", P256, "ed25519 -sha1", ""),
    ("p521-key", P256, P521, ""),
    ("small-rsa-key", P256, "rsa:1024", ""),
    ("key-exchange", P256, P256, "-groups X448"),
    ("cipher", P256, P256, "-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA"),
    ("version", P256, P256, "-tls1_1"),
];

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).ok();
    }
}

#[test]
fn a_check_with_an_unsupported_algorithm_cannot_start() {
    let (folder, mut config) = (Folder::new(), vec!["services:".to_owned()]);
    let openssl = |arguments: String| {
        let mut command = Command::new("openssl");
        command.current_dir(folder.path()).args(arguments.split_whitespace());
        command
    };
    let _servers = CASES.map(|(name, ca_key, key, options)| {
        let (ca, out) = (format!("{name}-ca"), folder.join(&format!("{name}.out")));
        let issued =
            format!("{key} -CA {ca} -CAkey {ca}.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:pay");
        for (file, key) in [(ca.as_str(), ca_key), (name, &issued)] {
            let request = format!("req -x509 -nodes -subj /CN={file} -out {file} -keyout {file}.key -newkey {key}");
            Ended::of(&mut openssl(request)).well();
        }
        let serve =
            format!("s_server -www -accept 127.0.0.2:0 -cert {name} -key {name}.key -cipher ALL:@SECLEVEL=0 {options}");
        let file = File::create(&out).expect("the folder is writable");
        let server = Server(openssl(serve).stdout(file).stderr(Stdio::null()).spawn().expect("openssl runs"));
        let address = wait_for(&format!("the address of {name}"), || {
            Some(fs::read_to_string(&out).ok()?.split_once("ACCEPT ")?.1.split_once('\n')?.0.to_owned())
        });
        let tls = format!("tls: {{ca_file: {}, server_name: pay}}", folder.join(&ca).display());
        // The first check can take most of an interval to start, and the timeout must be shorter.
        let check = format!("tcp: '{address}', interval: 20s, timeout: 19s, {tls}");
        config.push(format!("  {name}: {{circuit_breaker: {{health_check: {{{check}}}}}}}"));
        server
    });
    let agent = Agent::alone(&(config.join("\n") + "\n"));
    for (name, ..) in CASES {
        let status = || agent.ctl(&["--format", "json", "status", name]).json();
        let why = wait_for(name, || status()["checks"][0]["wrong"].as_str().map(str::to_owned));
        assert!(why.contains("use a command check"), "{name}: {why}");
    }
    assert_eq!(agent.counter("health_checks_failed"), 0);
}
