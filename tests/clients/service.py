"""kafka-python's tests import this module from beside them, but its source package leaves it out.

It is also a plugin of pytest: a test that would start a broker gets the listener of ours with the protocol that
it asks for."""
import os


class ExternalService:
    def __init__(self, host, port):
        self.host = host
        self.port = port

    def open(self):
        pass

    def close(self):
        pass

    def dump_logs(self):
        pass


class SpawnedService:
    def __init__(self, *_):
        raise NotImplementedError("no broker is started by these tests")


def pytest_configure():
    from kafka import KafkaAdminClient
    from test.integration.fixtures import KafkaFixture, client_params

    def instance(broker_id, transport=os.environ["PROTOCOL"], sasl_mechanism="SCRAM-SHA-512", **_):
        broker = KafkaFixture("127.0.0.1", int(os.environ[f"PORT_{transport}"]), broker_id, external=True, partitions=4,
                              transport=transport, sasl_mechanism=sasl_mechanism if "SASL" in transport else None)
        broker.ssl_dir = os.path.dirname(os.environ["CA_FILE"])
        return broker

    def topic_names(broker):
        with KafkaAdminClient(**client_params(broker)) as admin:
            return admin.list_topics()

    KafkaFixture.instance = staticmethod(instance)
    KafkaFixture.get_topic_names = topic_names
    KafkaFixture.broker_user, KafkaFixture.broker_password = os.environ["SASL_USER"], os.environ["SASL_PASSWORD"]
