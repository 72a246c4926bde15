// An OpenID provider that sends whatever claims the test wants: node habits.mjs ADDRESS
// The code of a login is those claims, as JSON. It takes the client's secret only in the body.
import crypto from "node:crypto";
import http from "node:http";
import { text } from "node:stream/consumers";

const issuer = `http://${process.argv[2]}`;
const { privateKey, publicKey } = crypto.generateKeyPairSync("rsa", { modulusLength: 2048 });
const encode = (object) => Buffer.from(JSON.stringify(object)).toString("base64url");

function token(form) {
  if (form.get("client_secret") !== "secret") return { error: "invalid_client" };
  const now = Math.floor(Date.now() / 1000);
  const claims = { iss: issuer, sub: "anna", aud: "qf", iat: now, exp: now + 300, ...JSON.parse(form.get("code")) };
  const signed = `${encode({ alg: "RS256" })}.${encode(claims)}`;
  const signature = crypto.sign("sha256", Buffer.from(signed), privateKey).toString("base64url");
  return { access_token: "unused", token_type: "Bearer", id_token: `${signed}.${signature}` };
}

const routes = {
  "/token": token,
  "/keys": () => ({ keys: [publicKey.export({ format: "jwk" })] }),
  "/.well-known/openid-configuration": () => ({
    issuer,
    authorization_endpoint: `${issuer}/login`,
    token_endpoint: `${issuer}/token`,
    jwks_uri: `${issuer}/keys`,
    response_types_supported: ["code"],
    subject_types_supported: ["public"],
    id_token_signing_alg_values_supported: ["RS256"],
    token_endpoint_auth_methods_supported: ["client_secret_post"],
  }),
};

const server = http.createServer(async (request, response) => {
  const answer = routes[request.url](new URLSearchParams(await text(request)));
  response.writeHead(answer.error ? 401 : 200, { "content-type": "application/json" }).end(JSON.stringify(answer));
});
server.listen(Number(new URL(issuer).port), new URL(issuer).hostname);
