import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { CodeRef, Descriptor } from '@instar/formats'
import { listSchedulingFunctionRefs } from '@instar/planner'
import type { Proposal } from '@instar/signer/internal'
import { readBundleWithExpectedId } from './upload-bundles.js'

/**
 * Returns the code of a proposal's scheduling functions as numbered lines, for signers to review.
 *
 * @param path the proposal file
 * @throws InstarError BundleInvalid if a bundle does not match its hash in the proposal
 */
export async function formatSchedulingFunctionCode(proposal: Proposal, path: string): Promise<readonly string[]> {
  if (proposal.kind !== 'upgrade') return []
  const listings = listSchedulingFunctionRefs(proposal.change.descriptor).map(async code => {
    const bytes = await loadFunctionModule(code, path)
    if (bytes === undefined)
      return [
        '',
        `Warning: the scheduling function ${code.entry} cannot be shown. Put the folder bundles/ beside the proposal.`
      ]
    const numbered = splitLines(Buffer.from(bytes).toString()).map(
      (line, i) => `${String(i + 1).padStart(4)} | ${line}`
    )
    return ['', `The scheduling function ${code.entry}, as peers run it:`, ...numbered]
  })
  return (await Promise.all(listings)).flat()
}

/**
 * Reads the scheduling functions from the folder of the proposal file `path`, and returns a function that looks up the code of each one.
 *
 * @throws InstarError BundleInvalid if a bundle does not match its hash in the descriptor
 */
export async function readSchedulingFunctions(
  descriptor: Descriptor,
  path: string
): Promise<(code: CodeRef) => Uint8Array | undefined> {
  const found = new Map<string, Uint8Array | undefined>()
  for (const code of listSchedulingFunctionRefs(descriptor))
    found.set(`${code.bundle}/${code.entry}`, await loadFunctionModule(code, path))
  return ({ bundle, entry }) => found.get(`${bundle}/${entry}`)
}

async function loadFunctionModule({ bundle, entry }: CodeRef, proposalPath: string): Promise<Uint8Array | undefined> {
  const folder = join(dirname(proposalPath), 'bundles', bundle)
  return existsSync(folder) ? (await readBundleWithExpectedId(bundle, folder)).files.get(entry) : undefined
}

/**
 * Splits code at every JavaScript line terminator, including U+2028 and U+2029. Otherwise a malicious bundle could end a `//` comment with
 * such a character, and the code after it would look like part of the comment.
 */
function splitLines(code: string): readonly string[] {
  return code.trimEnd().split(/\r\n|[\n\r\u2028\u2029]/)
}
