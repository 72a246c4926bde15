// npm's oidc-provider with its own login page: node provider.mjs JSON
// The name that is typed there chooses the person's groups, or how the ID token is spoilt.
import crypto from "node:crypto";
import { createRequire } from "node:module";

const require = createRequire(`${process.env.QUORUMFENCE_TEST_WEB}/`);
const { default: Provider } = await import(require.resolve("oidc-provider"));

const { address, callback, secret } = JSON.parse(process.argv[2]);
const newKey = () => crypto.generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
const key = newKey();

const GROUPS = { bob: ["staff"], eve: ["sales"] };
const SPOILT = {
  "other-audience": { aud: "payroll" },
  "other-issuer": { iss: "https://sso.example.org" },
  "other-nonce": { nonce: "of-another-login" },
  "other-key": {},
  expired: { exp: 1_000_000_000 },
};

const provider = new Provider(`http://${address}`, {
  clients: [{ client_id: "quorumfence", client_secret: secret, redirect_uris: [callback] }],
  jwks: { keys: [key.export({ format: "jwk" })] },
  pkce: { required: () => true },
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  findAccount: (_, name) => ({
    accountId: name,
    claims: () => ({ sub: name, preferred_username: `${name}@example.org`, groups: GROUPS[name] ?? ["staff", "ops"] }),
  }),
});

provider.use(async (context, next) => {
  await next();
  if (!context.body?.id_token) return;
  const [header, payload] = context.body.id_token.split(".");
  const claims = JSON.parse(Buffer.from(payload, "base64url"));
  if (!(claims.sub in SPOILT)) return;
  const signed = `${header}.${Buffer.from(JSON.stringify({ ...claims, ...SPOILT[claims.sub] })).toString("base64url")}`;
  const signature = crypto.sign("sha256", Buffer.from(signed), claims.sub === "other-key" ? newKey() : key);
  context.body.id_token = `${signed}.${signature.toString("base64url")}`;
});

const [host, port] = address.split(":");
provider.listen(Number(port), host);
