import { mkdir } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { durationWords } from '@instar/core'
import { withPeer } from '../control/connect.js'
import type { Io } from '../io.js'
import type { PeerOptions } from '../options/common.js'
import { signCertificate, type AdmissionKeys } from './admission-keys.js'
import type { Admittee } from './admittees.js'
import { deliveryWords } from './delivery-words.js'
import { writeAtomically } from './write-atomically.js'

export interface Issue {
  readonly admittees: readonly Admittee[]
  readonly keys: AdmissionKeys
  readonly network: string
  readonly lifeMs: number
}

export function admittanceWords({ peer, class: name, groups }: Admittee, lifeMs: number): string {
  return `${peer} as ${name}${groups.length > 0 ? ` in ${groups.join(', ')}` : ''} for ${durationWords(lifeMs)}`
}

/** Number of certificates delivered concurrently. Sequential delivery would be slow: each unreachable peer costs several seconds. */
const atOnce = 16

/** Signs certificates and gives them to the local peer, which delivers them. Prints the result for each. */
export async function issueToPeers(issue: Issue, options: PeerOptions, io: Io): Promise<void> {
  for (let from = 0; from < issue.admittees.length; from += atOnce) {
    const signed = await signAll({ ...issue, admittees: issue.admittees.slice(from, from + atOnce) }, io)
    const answers = signed.map(async ({ bytes }) => withPeer(options, io, client => client.submitCertificate(bytes)))
    for (const [i, { outcome }] of (await Promise.all(answers)).entries()) {
      const { admittee, record } = signed[i] as Signed
      io.result(
        { ...record, outcome },
        () =>
          `Admitted ${admittanceWords(admittee, issue.lifeMs)}, certificate ${record.serial}. ${deliveryWords(outcome)}`
      )
    }
  }
}

/** Signs certificates and writes them to files. `path` is the file, or a folder that gets one file `<peer>.json` for each certificate. */
export async function issueToFiles(
  issue: Issue,
  { path, isFolder }: { readonly path: string; readonly isFolder: boolean },
  io: Io
): Promise<void> {
  const { signers, threshold } = issue.keys
  const complete = signers.length >= threshold
  if (isFolder) await mkdir(resolve(io.cwd, path), { recursive: true })
  for (const { admittee, record, bytes } of await signAll(issue, io)) {
    const out = isFolder ? join(path, `${admittee.peer}.json`) : path
    await writeAtomically(resolve(io.cwd, out), bytes)
    io.result({ ...record, out, complete }, () =>
      complete
        ? `Admitted ${admittanceWords(admittee, issue.lifeMs)}. Deliver the certificate: instar certificate add ${out}`
        : `Signed ${out} with ${signers.length} of ${threshold} keys. The next signer runs: instar certificate sign ${out} --keys <dir>`
    )
  }
}

interface Signed {
  readonly admittee: Admittee
  readonly bytes: Uint8Array
  readonly record: Omit<Admittee, 'until'> & { readonly serial: string; readonly expires: string }
}

async function signAll({ admittees, keys, network, lifeMs }: Issue, io: Io): Promise<readonly Signed[]> {
  const signed: Signed[] = []
  for (const admittee of admittees) {
    const { peer, class: name, groups } = admittee
    const init = { network, peer, class: name, groups, nowMs: io.now(), lifeMs }
    const { bytes, certificate } = await signCertificate(init, keys)
    const { serial, expiresMs } = certificate
    signed.push({
      admittee,
      bytes,
      record: { peer, serial, class: name, groups, expires: new Date(expiresMs).toISOString() }
    })
  }
  return signed
}
