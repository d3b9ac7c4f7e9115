// Parses the configuration values `mount.<name>` and `mount.<process>.<name>`, which have the form `/from:/to[:rw]`.

import { resolve } from 'node:path'
import { InstarError } from '@instar/formats'
import type { ConfigValues } from '@instar/simulator-runtime'

/** A file or folder of the machine that the operator bind-mounts into a program's sandbox. */
export interface OperatorMount {
  /** The name of the configuration value that defines the mount. */
  readonly name: string
  readonly from: string
  readonly to: string
  readonly isWritable: boolean
}

/** Returns the process in a name such as `env.<process>.NAME` or `mount.<process>.<name>`. Undefined if the value applies to all processes. */
export function extractProcessName(name: string): string | undefined {
  return /^(?:env|mount)\.(.+)\.\w+$/.exec(name)?.[1]
}

/** Lists the operator's mounts for one process or, without `process`, all of them. @throws InstarError BadInput if a value is malformed */
export function listOperatorMounts(values: ConfigValues, process?: string): OperatorMount[] {
  return Object.entries(values).flatMap(([name, text]) => {
    if (!name.startsWith('mount.') || (process !== undefined && (extractProcessName(name) ?? process) !== process))
      return []
    const [, from, to = '/', access] = /^(\/[^:\0]+):(\/[^:\0]+)(?::(r[ow]))?$/.exec(text) ?? []
    if (from !== undefined && resolve(to) !== '/')
      return { name, from: resolve(from), to: resolve(to), isWritable: access === 'rw' }
    throw new InstarError(
      'BadInput',
      `${name} must be two absolute paths: set it with \`instar service mount add <source> <target>\`.`
    )
  })
}
