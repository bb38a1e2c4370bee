// Signs the tokens of the tests of OAUTHBEARER, which Kafka's default login makes without a signature.

import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredJws;
import org.jose4j.json.JsonUtil;
import org.jose4j.jwk.JsonWebKeySet;
import org.jose4j.jwk.RsaJsonWebKey;
import org.jose4j.jwk.RsaJwkGenerator;
import org.jose4j.jws.AlgorithmIdentifiers;
import org.jose4j.jws.JsonWebSignature;
import org.jose4j.lang.JoseException;

final class Tokens {
    static final String ISSUER = "glue";
    private static final RsaJsonWebKey KEY = newKey();

    private Tokens() {}

    private static RsaJsonWebKey newKey() {
        try {
            RsaJsonWebKey key = RsaJwkGenerator.generateJwk(2048);
            key.setKeyId(ISSUER);
            return key;
        } catch (JoseException error) {
            throw new IllegalStateException(error);
        }
    }

    static String publicKeys() {
        return new JsonWebKeySet(KEY).toJson();
    }

    static String signed(Object unsecuredToken) throws JoseException {
        Map<String, Object> claims = new HashMap<>(((OAuthBearerUnsecuredJws) unsecuredToken).claims());
        // Kafka's parser has turned the times into strings.
        for (String time : new String[] {"iat", "exp"}) {
            claims.computeIfPresent(time, (name, seconds) -> Double.valueOf(seconds.toString()));
        }
        claims.put("iss", ISSUER);
        JsonWebSignature token = new JsonWebSignature();
        token.setPayload(JsonUtil.toJson(claims));
        token.setAlgorithmHeaderValue(AlgorithmIdentifiers.RSA_USING_SHA256);
        token.setKeyIdHeaderValue(KEY.getKeyId());
        token.setKey(KEY.getPrivateKey());
        return token.getCompactSerialization();
    }
}
