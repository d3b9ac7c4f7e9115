#!/usr/bin/env bash
# A synchronous check that throws, behind the Standard Schema interface of three validator libraries.
# Guess:  `~standard.validate` throws at once, because nothing in the validator is asynchronous.
# Seen:   valibot 1.5.0 and arktype 2.2.9 do. zod 4.6.7 runs the check a second time, and returns a rejected promise.
# So:     a promise does not prove that a validator is asynchronous. A synchronous caller must also handle its rejection.
set -euo pipefail
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
npm init --yes > /dev/null
npm install --silent --no-audit --no-fund zod@4.6.7 valibot@1.5.0 arktype@2.2.9
cat > seen.mjs <<'JS'
import { type } from 'arktype'
import * as v from 'valibot'
import * as z from 'zod'

let runs = 0
function isSecure(text) {
  runs++
  return new URL(text).protocol === 'https:'
}
const validators = {
  valibot: v.pipe(v.string(), v.check(isSecure)),
  arktype: type('string').narrow(isSecure),
  zod: z.string().refine(isSecure)
}
for (const [name, validator] of Object.entries(validators)) {
  runs = 0
  let outcome
  try {
    outcome = await validator['~standard'].validate('example.org').catch(error => `rejects with ${error.code}`)
  } catch (error) {
    outcome = `throws ${error.code}`
  }
  console.log(`${name}: ${outcome}; runs of the check: ${runs}`)
}
JS
node seen.mjs | tee seen.txt
diff seen.txt - <<'END'
valibot: throws ERR_INVALID_URL; runs of the check: 1
arktype: throws ERR_INVALID_URL; runs of the check: 1
zod: rejects with ERR_INVALID_URL; runs of the check: 2
END
