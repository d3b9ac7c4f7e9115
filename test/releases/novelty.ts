// A series begins with the formats of its predecessor, but the rules for new fields (§16) must work before the first one arrives. So
// tests add a field of descriptors and a setting to a copy of this build, as a developer would. The last release knows neither.

import { glob, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/core'

/** The options that use the added field and the added setting. */
export const novelty = { version: ['--notes', 'novelty'], setting: ['--set', 'novelty=true'] }

const feature = `{field:"novelty",since:"${instarVersion}"}`

/** Each edit is a place in the bundled code, and its replacement. */
const edits = {
  descriptorSchema: [/runtime:\s*(\w+)\(\s*\)\s*\.\s*regex/g, 'novelty:$1().optional(),$&'],
  features: [/\bfeatures=\s*\[(?=\s*\{\s*field:)/g, `$&${feature},`],
  withRuntime: [/function withRuntime\(\s*(\w+),[^)]*\)\s*\{/g, '$&if($1.notes==="novelty")$1={...$1,novelty:"new"};'],
  settingsSchema: [/shareOutput:\s*(\w+)\(\s*\)\s*\.\s*optional/g, 'novelty:$1().optional(),$&'],
  addedSettings: [/\baddedSettings=\s*\[/g, `$&${feature},`]
} as const

/** Adds the field and the setting to an unpacked archive of this build. */
export async function addNovelty(folder: string): Promise<void> {
  for await (const file of glob(join(folder, 'packages/cli/dist/bundled/*js'))) {
    let text = await readFile(file, 'utf8')
    for (const [name, [place, replacement]] of Object.entries(edits)) {
      // The peer's bundle has all modules, while each chunk of the command has only some.
      if (file.endsWith('/peer.cjs') && text.search(place) < 0)
        throw new Error(`The peer has no place for the novelty in ${name}: update its pattern.`)
      text = text.replace(place, replacement)
    }
    await writeFile(file, text)
  }
}
