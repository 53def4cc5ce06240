// An OpenID provider on loopback. Arguments: the npm directory and the explorer's redirect URL.
// It prints its issuer, replaces all its keys for each line of input, and exits when the input ends.
// A resource of the form urn:AUDIENCE:ALGORITHM:SECONDS selects the kind of access token.

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import process from "node:process";
import { createInterface } from "node:readline";

const [npm, redirect] = process.argv.slice(2);
const { Provider } = createRequire(`${npm}/`)("oidc-provider");
const client_secret = "test secret+/";

function newKeys() {
  const kinds = [["rsa", { modulusLength: 2048 }], ["ec", { namedCurve: "P-256" }], ["ed25519", {}]];
  return kinds.map(([type, options]) => generateKeyPairSync(type, options).privateKey.export({ format: "jwk" }));
}

function getResourceServerInfo(_context, resource) {
  const [, audience, alg, seconds] = resource.split(":");
  const accessTokenTTL = Number(seconds);
  return { audience, scope: "orders staff", accessTokenFormat: "jwt", accessTokenTTL, jwt: { sign: { alg } } };
}

function newProvider(issuer) {
  return new Provider(issuer, {
    jwks: { keys: newKeys() },
    clients: [
      { client_id: "shop", client_secret, grant_types: ["client_credentials"], response_types: [], redirect_uris: [] },
      { client_id: "explorer", client_secret, redirect_uris: [redirect] },
    ],
    claims: { openid: ["sub", "groups"] },
    findAccount: (_context, sub) => ({ accountId: sub, claims: () => ({ sub, groups: ["staff"] }) }),
    features: { clientCredentials: { enabled: true }, resourceIndicators: { getResourceServerInfo } },
    pkce: { required: () => true },
  }).callback();
}

let handler;
const server = createServer((request, response) => handler(request, response)).listen(0, "127.0.0.1");
await once(server, "listening");

function start() {
  const issuer = `http://127.0.0.1:${server.address().port}`;
  handler = newProvider(issuer);
  process.stdout.write(`issuer ${issuer}\n`);
}

start();
createInterface({ input: process.stdin }).on("line", start).on("close", () => process.exit(0));
