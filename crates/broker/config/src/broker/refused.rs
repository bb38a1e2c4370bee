//! The settings of Kafka 4.4 that have no effect here, and that stop the start.
//!
//! *Why*: they concern security, which records are kept and where, or the members of the cluster. An operator would
//! notice too late that they have no effect.

pub(crate) const NO_RECORD_LIMIT: &str =
    "a whole batch may have 256 MiB after decompression, and a record has no limit of its own";

/// Values that ask only for what Chronik does anyway. With these, a setting is ignored instead.
pub(crate) const HARMLESS_VALUES: &[(&str, &str)] = &[
    ("log.cleaner.enable", "true"),
    ("log.segment.delete.delay.ms", "60000"),
    ("max.decompressed.message.bytes", "2147483639"),
    ("process.roles", "broker,controller"),
    ("process.roles", "controller,broker"),
    ("sasl.oauthbearer.allow.unverified.audience", "false"),
    ("sasl.oauthbearer.allow.unverified.issuer", "false"),
    ("transaction.two.phase.commit.enable", "false"),
];

/// Reasons, each with the settings that it applies to.
pub(crate) const GROUPS: &[(&str, &[&str])] = &[
    ("the directories are set by --data-dir and log.dirs", &["log.dir", "metadata.log.dir"]),
    (
        "the other brokers have a listener of their own (--raft-addr, peer.tls)",
        &[
            "controller.listener.names",
            "early.start.listeners",
            "inter.broker.listener.name",
            "security.inter.broker.protocol",
        ],
    ),
    (
        "files of deleted segments are removed without a delay, unless they are kept for reuse (log.segment.reuse.ms)",
        &["log.segment.delete.delay.ms"],
    ),
    ("every process is broker and controller at once", &["process.roles"]),
    ("every directory in log.dirs gets new replicas", &["cordoned.log.dirs"]),
    (
        "TLS comes from rustls, which has no such option",
        &[
            "ssl.allow.dn.changes",
            "ssl.allow.san.changes",
            "ssl.endpoint.identification.algorithm",
            "ssl.engine.factory.class",
            "ssl.keymanager.algorithm",
            "ssl.protocol",
            "ssl.provider",
            "ssl.secure.random.implementation",
            "ssl.trustmanager.algorithm",
        ],
    ),
    (
        "the broker only checks tickets against sasl.kerberos.keytab, so it has no ticket of its own to renew",
        &[
            "sasl.kerberos.kinit.cmd",
            "sasl.kerberos.min.time.before.relogin",
            "sasl.kerberos.ticket.renew.jitter",
            "sasl.kerberos.ticket.renew.window.factor",
        ],
    ),
    (
        "users come from sasl.users.file and the admin API, and Kerberos keys from sasl.kerberos.keytab; there is no JAAS, and brokers know each other by peer.tls",
        &[
            "sasl.client.callback.handler.class",
            "sasl.jaas.config",
            "sasl.login.callback.handler.class",
            "sasl.login.class",
            "sasl.login.connect.timeout.ms",
            "sasl.login.read.timeout.ms",
            "sasl.login.refresh.buffer.seconds",
            "sasl.login.refresh.min.period.seconds",
            "sasl.login.refresh.window.factor",
            "sasl.login.refresh.window.jitter",
            "sasl.login.retry.backoff.max.ms",
            "sasl.login.retry.backoff.ms",
            "sasl.mechanism.controller.protocol",
            "sasl.mechanism.inter.broker.protocol",
            "sasl.oauthbearer.assertion.algorithm",
            "sasl.oauthbearer.assertion.claim.aud",
            "sasl.oauthbearer.assertion.claim.exp.seconds",
            "sasl.oauthbearer.assertion.claim.iss",
            "sasl.oauthbearer.assertion.claim.jti.include",
            "sasl.oauthbearer.assertion.claim.nbf.seconds",
            "sasl.oauthbearer.assertion.claim.sub",
            "sasl.oauthbearer.assertion.file",
            "sasl.oauthbearer.assertion.private.key.file",
            "sasl.oauthbearer.assertion.private.key.passphrase",
            "sasl.oauthbearer.assertion.template.file",
            "sasl.oauthbearer.client.credentials.client.id",
            "sasl.oauthbearer.client.credentials.client.secret",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
            "sasl.oauthbearer.jwt.retriever.class",
            "sasl.oauthbearer.jwt.validator.class",
            "sasl.oauthbearer.scope",
            "sasl.oauthbearer.scope.claim.name",
            "sasl.oauthbearer.token.endpoint.url",
            "sasl.server.callback.handler.class",
        ],
    ),
    (
        "there are no delegation tokens, and no classes are loaded",
        &[
            "delegation.token.expiry.check.interval.ms",
            "delegation.token.expiry.time.ms",
            "delegation.token.max.lifetime.ms",
            "delegation.token.secret.key",
            "principal.builder.class",
            "security.providers",
        ],
    ),
    (
        "the issuer and the audience of a token are always checked",
        &["sasl.oauthbearer.allow.unverified.audience", "sasl.oauthbearer.allow.unverified.issuer"],
    ),
    (NO_RECORD_LIMIT, &["max.decompressed.message.bytes"]),
    ("quotas have no plugins", &["client.quota.callback.class"]),
    ("two-phase commit (KIP-939) is not built into Chronik", &["transaction.two.phase.commit.enable"]),
    ("compaction cannot be turned off", &["log.cleaner.enable"]),
    (
        "brokers agree on metadata by a protocol of their own (--raft-addr, --peers, --bootstrap)",
        &["controller.quorum.auto.join.enable", "controller.quorum.bootstrap.servers", "controller.quorum.voters"],
    ),
    (
        "classes of the JVM cannot be loaded into Chronik",
        &["alter.config.policy.class.name", "config.providers", "create.topic.policy.class.name"],
    ),
];
