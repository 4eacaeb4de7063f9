//! psql is the judge of URLs, variables and TLS: the executor connects where it does, and as
//! safely.

use std::{fs, os::unix::fs::PermissionsExt as _};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, SigningKey as _};
use switchyard_tests::{
    fleet::{self, KeyFile},
    sandbox::{
        Folder, Postgres,
        certs::{Authority, Identity},
        closed_address,
    },
};

use self::Connection::{Plain, Refused, Tls};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Connection {
    Tls,
    Plain,
    Refused,
}

/// The server's certificate, a URL with variables after it, and the results of psql and of the
/// executor. A URL that begins with `?` is the usual one. docs/services/store.md lists the rows
/// with two different results.
const TABLE: &[(&str, &str, [Connection; 2])] = &[
    ("none", "?", [Plain; 2]),
    ("none", "?sslmode=require", [Refused; 2]),
    ("none", "? PGSSLMODE=require", [Refused; 2]),
    ("none", "? PGREQUIRESSL=1", [Refused; 2]),
    ("none", "? PGSSLMODE=verify_full", [Refused; 2]),
    ("none", "?sslmode=prefer PGSSLMODE=require", [Plain; 2]),
    ("none", "?ssl=true", [Refused; 2]),
    ("none", "? PGCHANNELBINDING=require", [Refused; 2]),
    ("none", "? PGGSSENCMODE=require", [Refused; 2]),
    ("none", "? PGSERVICE=absent", [Refused; 2]),
    (
        "none",
        "?connect_timeout=9&keepalives_idle=5&keepalives_count=2&tcp_user_timeout=9000",
        [Plain; 2],
    ),
    (
        "none",
        "?client_encoding=UTF8&sslcompression=0&krbsrvname=postgres&gsslib=gssapi&sslpassword=a",
        [Plain; 2],
    ),
    ("none", "?replication=false", [Plain; 2]),
    ("none", "?sslnegotiation=direct", [Refused; 2]),
    ("none", "?connect_timeout=soon", [Refused; 2]),
    ("none", "{login}@{closed},{db}/runs_0", [Plain; 2]),
    ("none", "{login}@{silent},{db}/runs_0?connect_timeout=3", [Plain; 2]),
    ("none", "{login}@{read_only},{db}/runs_0?target_session_attrs=read-write", [Plain; 2]),
    ("none", "{login}@{read_only}/runs_0?target_session_attrs=read-write", [Refused; 2]),
    ("none", "?target_session_attrs=primary", [Plain; 2]),
    ("none", "?host=127.0.0.1,127.0.0.1&port=1,2,3", [Refused; 2]),
    ("none", "{db}?user=app&dbname=runs_0&password=planted+%3A%5C", [Plain; 2]),
    ("none", "{db} PGUSER=app PGDATABASE=runs_0 PGPASSWORD=planted+:\\", [Plain; 2]),
    ("none", "app@{db}/runs_0", [Refused; 2]),
    ("none", "app@{db}/runs_0 PGPASSFILE={files}/pgpass", [Plain; 2]),
    ("none", "app@{db}/runs_0?passfile={files}/pgpass-for-all", [Refused; 2]),
    ("good", "?", [Tls; 2]),
    ("good", "?sslmode=disable", [Plain; 2]),
    ("good", "?sslmode=allow", [Plain; 2]),
    ("good", "?sslmode=allow&user=only_tls", [Tls; 2]),
    ("good", "?sslmode=require&ssl_max_protocol_version=TLSv1.2", [Tls; 2]),
    ("good", "?ssl_min_protocol_version=TLSv1.3&ssl_max_protocol_version=TLSv1.2", [Refused; 2]),
    ("good", "?user=no_tls", [Plain; 2]),
    ("good", "?sslmode=require&user=no_tls", [Refused; 2]),
    ("good", "?channel_binding=require&ssl_min_protocol_version=TLSv1.3", [Tls; 2]),
    ("good", "?sslmode=verify-full&sslrootcert={files}/ours", [Tls; 2]),
    (
        "good",
        "?sslmode=verify-full&sslrootcert={files}/ours&host=db.example&hostaddr=127.0.0.1",
        [Tls; 2],
    ),
    (
        "good",
        "?sslmode=verify-full&sslrootcert={files}/ours&host=else.example&hostaddr=127.0.0.1",
        [Refused; 2],
    ),
    (
        "good",
        "?sslmode=verify-ca&sslrootcert={files}/ours&host=else.example&hostaddr=127.0.0.1",
        [Tls; 2],
    ),
    (
        "good",
        "?sslmode=verify-ca&sslrootcert={files}/other SSL_CERT_FILE={files}/ours",
        [Refused; 2],
    ),
    ("good", "?sslmode=verify-ca SSL_CERT_FILE={files}/ours", [Refused; 2]),
    ("good", "?sslmode=verify-full SSL_CERT_FILE={files}/other", [Refused; 2]),
    ("good", "?sslmode=verify-full SSL_CERT_FILE={files}/ours", [Refused, Tls]),
    ("good", "?sslmode=require&sslrootcert={files}/other", [Refused; 2]),
    ("good", "?sslmode=require HOME={files}/home", [Refused; 2]),
    ("good", "?sslmode=require&sslrootcert={files}/absent", [Tls, Refused]),
    ("good", "?sslrootcert={files}/other", [Plain, Refused]),
    ("good", "? PGSSLCRL={files}/absent", [Tls, Refused]),
    ("good", "?user=by_certificate", [Refused; 2]),
    ("good", "?user=by_certificate&sslcert={files}/client&sslkey={files}/client-key", [Tls; 2]),
    ("self-signed", "?sslmode=require&sslrootcert={files}/self-signed", [Tls; 2]),
    ("self-signed", "?sslmode=verify-full&sslrootcert={files}/self-signed", [Tls, Refused]),
    ("self-signed", "?sslmode=require&sslrootcert={files}/expired", [Refused; 2]),
    ("self-signed", "?sslmode=require&ssl_min_protocol_version=TLSv1.3", [Refused; 2]),
    ("expired", "?sslmode=require", [Tls; 2]),
    ("expired", "?sslmode=require&sslrootcert={files}/expired", [Refused; 2]),
    ("version-1", "?", [Tls; 2]),
    ("version-1", "?sslmode=verify-ca&sslrootcert={files}/version-1", [Tls, Refused]),
];

const RULES: &str = "local all all password
host all app all scram-sha-256
hostssl all only_tls all trust
hostnossl all no_tls all trust
hostssl all by_certificate all cert
";
const USERS: &str = "CREATE USER app SUPERUSER PASSWORD 'planted+:\\'; CREATE USER only_tls \
                     SUPERUSER; CREATE USER no_tls SUPERUSER; CREATE USER by_certificate SUPERUSER";
const LOGIN: &str = "app:planted+%3A%5C";
/// The first line lacks its user.
const PASSWORDS: &str = "127.0.0.1:*:runs_0:planted\n# note\n*:*:*:other:planted\n\
                         127.0.0.1:*:runs_0:app:planted+\\:\\\\\r\n";

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn executor_connects_where_psql_does_and_never_less_safely() {
    let mut servers = Vec::new();
    for _ in 0..2 {
        let Some(mut server) = Postgres::start().await.unwrap() else { return };
        server.write("pg_hba.conf", RULES).unwrap();
        let address = server.listen().await.unwrap();
        server.sql(&server.database().await.unwrap(), USERS).await.unwrap();
        servers.push((server, address));
    }
    let [(server, db), (other, read_only)] = &servers[..] else { unreachable!() };
    other.set("default_transaction_read_only", "on").await.unwrap();
    let files = Folder::new("psql").unwrap();
    let key = KeyFile::random().unwrap();
    let certificates = write_files(&files, server).await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addresses = [
        ("{db}", *db),
        ("{read_only}", *read_only),
        ("{closed}", closed_address()),
        ("{silent}", silent.local_addr().unwrap()),
    ];

    let mut served = "none";
    let mut wrong = Vec::new();
    for (number, &(certificate, row, wanted)) in TABLE.iter().enumerate() {
        if std::mem::replace(&mut served, certificate) != certificate {
            let (_, identity) = certificates.iter().find(|(name, _)| *name == certificate).unwrap();
            server
                .write("server.crt", &identity.certificate)
                .and(server.write("server.key", &identity.key))
                .unwrap();
            server
                .set(
                    "ssl_max_protocol_version",
                    if certificate == "self-signed" { "TLSv1.2" } else { "" },
                )
                .await
                .unwrap();
            server.set("ssl", "on").await.unwrap();
        }
        let usual = if row.starts_with('?') { "{login}@{db}/runs_0" } else { "" };
        let line = format!("postgres://{usual}{row}")
            .replace("{login}", LOGIN)
            .replace("{files}", files.path().to_str().unwrap());
        let line = addresses
            .iter()
            .fold(line, |line, (name, address)| line.replace(name, &address.to_string()));
        let mut words = line.split(' ');
        let name = format!("row-{number}");
        let url = words.next().unwrap();
        let mut variables = vec![("HOME", files.path().to_str().unwrap()), ("PGAPPNAME", &name)];
        variables.extend(words.map(|word| word.split_once('=').unwrap()));
        let sql = format!(
            "SELECT bool_and(ssl) FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE \
             application_name = '{name}'"
        );
        let result = |text: &str| {
            [("t", Tls), ("f", Plain)]
                .iter()
                .find(|entry| entry.0 == text.trim())
                .unwrap_or_else(|| panic!("{row}: {text}"))
                .1
        };

        let executor =
            variables.iter().fold(fleet::executor(url, &key), |preparation, (name, value)| {
                preparation.env(name, value)
            });
        let (ours, log) = match executor.arg("--log=debug").start_serving().await {
            Ok(executor) => (
                result(&server.sql(&server.url("runs_0"), &sql).await.unwrap()),
                executor.stop().await.1,
            ),
            Err(error) => (Refused, format!("{error:#}")),
        };
        assert!(
            !log.contains("planted") && (ours != Refused || log.contains("--store: ")),
            "{row}: {log}"
        );
        assert!(
            !row.contains("{files}/other") || log.contains("check sslmode and the certificates"),
            "{row}: {log}"
        );
        assert!(
            !row.contains("{files}/other") || log.contains("not signed by a trusted authority"),
            "{row}: {log}"
        );
        assert!(
            !row.contains("pgpass-for-all") || log.contains("~/.pgpass) mode 0600"),
            "{row}: {log}"
        );
        let mut psql = tokio::process::Command::new(Postgres::programs().unwrap().join("psql"));
        psql.env_clear().envs(variables).args([
            "-XAtwc",
            &format!("{sql} AND pid = pg_backend_pid()"),
            url,
        ]);
        let output = psql.output().await.unwrap();
        let theirs = if output.status.success() {
            result(str::from_utf8(&output.stdout).unwrap())
        } else {
            Refused
        };
        if [theirs, ours] != wanted {
            wrong.push(format!(
                "{certificate}, {row}: {theirs:?} {output:?}, and {ours:?} {:?}",
                log.lines().last()
            ));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Writes the files of the clients, and returns the server's certificates by name.
async fn write_files(files: &Folder, server: &Postgres) -> [(&'static str, Identity); 4] {
    let [ours, other] = ["ours", "other"].map(|name| Authority::new(name).unwrap());
    let client = ours.client("by_certificate", &[]).unwrap();
    server.write("clients.crt", ours.certificate()).unwrap();
    server.set("ssl_ca_file", "clients.crt").await.unwrap();
    let certificates = [
        ("good", ours.server(&["127.0.0.1", "db.example"]).unwrap()),
        ("self-signed", self_signed(2200)),
        ("expired", self_signed(2001)),
        ("version-1", of_version_1()),
    ];
    fs::create_dir_all(files.path().join("home/.postgresql")).unwrap();
    let texts = [
        ("ours", ours.certificate()),
        ("other", other.certificate()),
        ("home/.postgresql/root.crt", other.certificate()),
        ("client", &client.certificate),
        ("client-key", &client.key),
        ("pgpass", PASSWORDS),
        ("pgpass-for-all", PASSWORDS),
    ];
    for (name, text) in texts
        .into_iter()
        .chain(certificates.iter().map(|(name, identity)| (*name, identity.certificate.as_str())))
    {
        let mode =
            fs::Permissions::from_mode(if name.ends_with("for-all") { 0o644 } else { 0o600 });
        fs::set_permissions(files.write(name, text).unwrap(), mode).unwrap();
    }
    certificates
}

/// As `openssl req -x509` makes it: its own authority, with the host only as its CN.
fn self_signed(until: i32) -> Identity {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "127.0.0.1");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(until, 1, 1);
    Identity { certificate: params.self_signed(&key).unwrap().pem(), key: key.serialize_pem() }
}

/// Removes the version from a certificate without extensions, and signs it again.
fn of_version_1() -> Identity {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.serial_number = Some(1_u64.into());
    let der = params.self_signed(&key).unwrap().der().to_vec();
    assert_eq!((der[1], der[5], &der[7..12]), (0x82, 0x81, &[0xa0, 3, 2, 1, 2][..]));
    let end = 7 + usize::from(der[6]);
    let signed = [&[0x30, 0x81, der[6] - 5], &der[12..end]].concat();
    let algorithm = &der[end..end + 12];
    let signature = key.sign(&signed).unwrap();
    let content = [&signed, algorithm, &[3, signature.len() as u8 + 1, 0], &signature].concat();
    let der = BASE64_STANDARD
        .encode([&[0x30, 0x82], &(content.len() as u16).to_be_bytes(), &content[..]].concat());
    Identity {
        certificate: format!("-----BEGIN CERTIFICATE-----\n{der}\n-----END CERTIFICATE-----\n"),
        key: key.serialize_pem(),
    }
}
