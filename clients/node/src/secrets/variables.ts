// Finds the secrets in a variable. `src/host/secrets/variables.rs` explains the rules.

import { findPasswords } from "./patterns.js";

const SECRET_WORDS = "KEY|TOKEN|SECRET|PASSWORD|PASSWD|PASSPHRASE|PASS|PWD|CREDENTIAL|WEBHOOK|AUTHORIZATION|SIGNATURE|SIG";
const SECRET_NAME = new RegExp(`(?:${SECRET_WORDS})S?\\d*(?:_|$)|AUTH$`);
const SECRET_ENDING = new RegExp(`(?:${SECRET_WORDS})$`);
/** A name with one of these endings only describes a secret, or is no secret's at all. */
const ORDINARY_NAME = new RegExp(
  "^PWD$|(?:^|_)(?:PATH|FILE|DIR|NAME|USER|USERNAME|HOST|ADDR|PORT|REGION|TYPE|MODEL|ALGORITHM" +
    "|PREFIX|BYPASS|OLDPWD|PUBLIC_KEY|PARTITION_KEY|SORT_KEY|CACHE_KEY)$",
);
/** A key in base64 may start with `/` too, but hardly with a word such as `/etc/`. */
const PATH = /^(?:\/[^/][a-z]{2,}\/|.:\\|\.\.?\/|~\/)|\.(?:key|pem|crt|p12|json)$/;
const SCHEME = /^[A-Za-z\d+.:-]*?:\/\//;
const HTTP_USER = /^[A-Za-z\d+.:-]*https?:\/\/([^:/?#@]*)@/;
const NUMBER = /^\d*$/;
/** A shorter value is a switch, such as `False`. */
const SECRET_LENGTH_MIN = 6;

/** Returns the secrets in a variable: its value, the passwords of its URLs, and its secret parameters. */
export function secrets(name: string, untrimmed: string): string[] {
  const value = untrimmed.trim();
  const own = strings(value).flatMap((string) => named(name, string));

  const parameters = value.split(/[?&;, \t\r\n]/).flatMap((parameter) => {
    const at = parameter.indexOf("=");
    return at < 0 ? [] : named(parameter.slice(0, at), parameter.slice(at + 1));
  });

  // The fields of JSON, as in `{"password": "SECRET"}`.
  const parts = value.split('"');
  const fields = parts.flatMap((field, at) => (parts[at + 1]?.trim() === ":" ? named(field, parts[at + 2] ?? "") : []));

  // A parser that stops at an unencoded character quotes only a piece of the password.
  const passwords = passwordsIn(value).filter(isLong);
  const pieces = passwords.flatMap((password) => password.split(/[/?#@:%[\]]/)).filter((it) => !NUMBER.test(it));
  return [...own, ...parameters, ...fields, ...passwords, ...pieces];
}

/** Returns the passwords that are plain words, unless the environment shows them openly too. */
export function secretWords(variables: [string, string][]): string[] {
  const lower = variables.map(([name, value]) => [name.toLowerCase(), value.toLowerCase().trim()] as const);
  const everything = lower.map(([name, value]) => `${name}=${value}`).join("\n");

  const passwords = lower.flatMap(([name, value]) => (/(?:password|passwd|_pass|secret)$/.test(name) ? [value] : passwordsIn(value)));
  const words = passwords.filter((password) => /^[a-z]{8,}$/.test(password));
  return words.filter((word) => everything.split(word).length - 1 === words.filter((it) => it === word).length);
}

/** Returns the strings of JSON without its keys, or else the value itself. */
function strings(value: string): string[] {
  const isJson = /^[{[]/.test(value) && /[}\]]$/.test(value) && value.includes('"');
  if (!isJson || value.includes('\\"')) return [value];

  const parts = value.split('"');
  return parts.filter((_, at) => at % 2 === 1 && parts[at + 1]?.trimStart().startsWith(":") === false);
}

/** Returns the secret part of a value, if its name is a secret's. */
function named(anyCase: string, quoted: string): string[] {
  const name = anyCase.replace(/[^A-Za-z\d]/g, "_").toUpperCase();
  if (ORDINARY_NAME.test(name) || !SECRET_NAME.test(name)) return [];

  const value = quoted.replace(/^["' \t\r\n]+|(?<!["' \t\r\n])["' \t\r\n]+$/g, "");
  if (SCHEME.test(value)) return [afterHost(value.replace(SCHEME, ""))].filter(isLong);

  // `MAX_TOKENS` and `KEY_COUNT` are numbers, but a password may be one too.
  const isCount = NUMBER.test(value) && !SECRET_ENDING.test(name);
  if (isCount || PATH.test(value)) return [];

  const hasHost = name.includes("WEBHOOK") && /^[^/.:]*[.:][^/]*\//.test(value);
  return [hasHost ? afterHost(value) : value].filter(isLong);
}

/** Returns the passwords of the URLs in a value, and a token that stands for an HTTP URL's user. */
function passwordsIn(value: string): string[] {
  const words = (SCHEME.test(value) ? [value] : value.split(/[ \t\r\n]/)).filter((word) => word.includes("@"));
  const passwords = words.flatMap((word) => findPasswords(word).map(([start, end]) => word.slice(start, end)));

  const user = HTTP_USER.exec(value)?.[1];
  return user === undefined ? passwords : [...passwords, user];
}

function afterHost(address: string): string {
  return address.replace(/^[^/?#]*[/?#]?/, "");
}

function isLong(secret: string): boolean {
  return Buffer.byteLength(secret) >= SECRET_LENGTH_MIN;
}
