//! The APIs of logins, ACLs, users and quotas, in every version, on a broker without SASL and without an authorizer.

use harness::requests;

use super::*;
use crate::support::access::*;

const ILLEGAL_SASL_STATE: i16 = 34;
const SECURITY_DISABLED: i16 = 54;
const RESOURCE_NOT_FOUND: i16 = 91;
const UNACCEPTABLE_CREDENTIAL: i16 = 93;

impl Client {
    pub(super) fn sasl_handshake(&mut self) {
        let request = requests::sasl_handshake("PLAIN");
        assert_eq!(Wire::connect(&self.bootstrap).ask(&request, self.version).error_code, ILLEGAL_SASL_STATE);
    }

    pub(super) fn sasl_authenticate(&mut self) {
        let request = requests::sasl_authenticate("\0user\0password");
        assert_eq!(Wire::connect(&self.bootstrap).ask(&request, self.version).error_code, ILLEGAL_SASL_STATE);
    }

    pub(super) fn describe_acls(&mut self) {
        assert_eq!(self.ask(&describe_acls("alice")).error_code, SECURITY_DISABLED);
    }

    pub(super) fn create_acls(&mut self) {
        let acl = allow("alice", Operation::Read, Kind::Topic, &self.name);
        let results = self.ask(&requests::create_acls([acl])).results;
        assert_eq!(results[0].error_code, SECURITY_DISABLED);
    }

    pub(super) fn delete_acls(&mut self) {
        assert_eq!(self.ask(&requests::delete_acls_of_user("alice")).filter_results[0].error_code, SECURITY_DISABLED);
    }

    pub(super) fn describe_user_scram_credentials(&mut self) {
        let user = fresh_name("described");
        assert_eq!(self.ask(&describe_user(&user)).results[0].error_code, RESOURCE_NOT_FOUND);
        self.wire.create_user(&user, "password");
        let found = self.ask(&describe_user(&user)).results.remove(0).credential_infos;
        assert_eq!((found.len(), found[0].mechanism, found[0].iterations), (1, SCRAM_SHA_256, 4096));
    }

    pub(super) fn alter_user_scram_credentials(&mut self) {
        let user = fresh_name("altered");
        let (strong, mut weak) = (upsert_user(&user, "password"), upsert_user(&user, "password"));
        weak.upsertions[0].iterations = 1;
        let delete = requests::delete_scram_credential(&user, SCRAM_SHA_256);
        for (request, error) in
            [(&weak, UNACCEPTABLE_CREDENTIAL), (&strong, 0), (&delete, 0), (&delete, RESOURCE_NOT_FOUND)]
        {
            let results = self.ask(request).results;
            assert_eq!((results[0].user.as_str(), results[0].error_code), (user.as_str(), error));
        }
    }

    pub(super) fn describe_client_quotas(&mut self) {
        let client_id = fresh_name("described");
        let entity = [("client-id", Some(client_id.as_str()))];
        self.wire.set_quota(&entity, "producer_byte_rate", Some(1000.0));
        let found = self.ask(&describe_quotas(&entity)).entries.expect("no error").remove(0).values;
        assert_eq!((found.len(), found[0].key.as_str(), found[0].value), (1, "producer_byte_rate", 1000.0));
        assert_ne!(self.ask(&describe_quotas(&[("planet", Some("earth"))])).error_code, 0);
        self.wire.set_quota(&entity, "producer_byte_rate", None);
    }

    pub(super) fn alter_client_quotas(&mut self) {
        let client_id = fresh_name("altered");
        for (key, value, error) in [
            ("consumer_byte_rate", Some(1000.0), 0),
            ("consumer_byte_rate", Some(-1.0), INVALID_REQUEST),
            ("no_such_rate", Some(1000.0), INVALID_REQUEST),
            ("consumer_byte_rate", None, 0),
        ] {
            let entries = self.ask(&requests::alter_quota(&[("client-id", Some(&client_id))], key, value)).entries;
            assert_eq!(
                (entries[0].error_code, entries[0].entity[0].entity_name.as_deref()),
                (error, Some(&*client_id))
            );
        }
        for (value, error) in [(Some(1000.0), INVALID_REQUEST), (None, 0)] {
            for kind in ["user", "client-id"] {
                let without_name = requests::alter_quota(&[(kind, Some(""))], "consumer_byte_rate", value);
                assert_eq!(self.ask(&without_name).entries[0].error_code, error);
            }
        }
    }
}
