// A new series of Instar begins with the same formats as its predecessor. The rules for unknown fields (§16) must be tested before a real
// new field exists. So tests add a descriptor field and a setting to a copy of this build, as a developer would. The last release knows
// neither.

import { glob, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'

/** The command-line options that use the added descriptor field and the added setting. */
export const unknownFieldOptions = { version: ['--notes', 'novelty'], setting: ['--set', 'novelty=true'] }

const feature = `{field:"novelty",since:"${instarVersion}"}`

/** Each edit is a pattern in the bundled code, and its replacement. */
const edits = {
  descriptorSchema: [/runtime:\s*(\w+)\(\s*\)\s*\.\s*regex/g, 'novelty:$1().optional(),$&'],
  features: [/\bdescriptorFeatures=\s*\[(?=\s*\{\s*field:)/g, `$&${feature},`],
  withMinimumInstarVersion: [
    /function withMinimumInstarVersion\(\s*(\w+),[^)]*\)\s*\{/g,
    '$&if($1.notes==="novelty")$1={...$1,novelty:"new"};'
  ],
  settingsSchema: [/shareOutput:\s*(\w+)\(\s*\)\s*\.\s*optional/g, 'novelty:$1().optional(),$&'],
  addedSettings: [/\baddedSettings=\s*\[/g, `$&${feature},`]
} as const

/** Adds the field and the setting to an unpacked archive of this build. */
export async function addUnknownFields(folder: string): Promise<void> {
  for await (const file of glob(join(folder, 'packages/cli/dist/bundled/*js'))) {
    let text = await readFile(file, 'utf8')
    for (const [name, [place, replacement]] of Object.entries(edits)) {
      // Only the peer's bundle must match every pattern. It contains all modules, while each chunk of the CLI contains only some.
      if (file.endsWith('/peer.cjs') && text.search(place) < 0)
        throw new Error(`The peer has no place for the novelty in ${name}: update its pattern.`)
      text = text.replace(place, replacement)
    }
    await writeFile(file, text)
  }
}
