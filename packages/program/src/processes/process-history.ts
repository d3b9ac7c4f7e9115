import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { maybeParseJson, processesOf, withDependencies, type ProcessPlan, type ProgramPlan } from '@instar/core'
import { noLinks } from '@instar/disk'
import * as z from 'zod'

const processSchema = z.object({ name: z.string(), digest: z.string(), listens: z.boolean() })
/** The first entry is the version that has last started on the real data. */
const fileSchema = z.array(z.object({ version: z.int(), processes: z.array(processSchema) }))
const versionsMax = 4

interface Start {
  readonly version: number
  readonly process: ProcessPlan
  readonly isUpgrade?: boolean
  readonly copyOf?: string
}

/** Remembers which processes of the last versions have listened on a port. Without its file, all processes count as new. */
export class ProcessHistory {
  readonly #path: string
  #versions: z.infer<typeof fileSchema>

  constructor(path: string) {
    this.#path = path
    this.#versions = fileSchema.safeParse(maybeParseJson(noLinks.text(path) ?? '')).data ?? []
  }

  /** Whether a process and its dependencies are as at the last real start. A dependency can put new code into a shared volume. */
  isUnchanged({ program, process }: { readonly program: ProgramPlan; readonly process: ProcessPlan }): boolean {
    const all = withDependencies([process], processesOf(program))
    return all.every(each => this.#find(this.#versions[0]?.version, each)?.digest === digestOf(each))
  }

  /** Whether a process has listened before. Undefined if it is new. */
  hasListened({ version, process, isUpgrade }: Start): boolean | undefined {
    const [last, own] = [this.#versions[0]?.version, version].map(each => this.#find(each, process)?.listens)
    return isUpgrade ? (last ?? own) : (own ?? last)
  }

  /** Notes all processes of a version that has started, each with whether it listens now. */
  note({ version, copyOf }: Start, all: ReadonlyMap<ProcessPlan, boolean>): void {
    const processes = Array.from(all, ([each, listens]) => {
      return {
        name: each.name,
        digest: digestOf(each),
        listens: listens || this.#find(version, each)?.listens === true
      }
    })
    const place = copyOf === undefined || this.#versions[0]?.version === version ? 0 : 1
    const others = this.#versions.filter(each => each.version !== version)
    this.#versions = others.toSpliced(place, 0, { version, processes }).slice(0, versionsMax)
    try {
      const text = JSON.stringify(this.#versions)
      if (text !== noLinks.text(this.#path)) writeFileSync(this.#path, text, { mode: 0o600 })
    } catch {
      // A program must start on a full disk too.
    }
  }

  #find(version: number | undefined, { name }: ProcessPlan) {
    return this.#versions.find(each => each.version === version)?.processes.find(each => each.name === name)
  }
}

function digestOf({ bundle, run, env, image }: ProcessPlan): string {
  return createHash('sha256')
    .update(JSON.stringify([bundle, run, env, image]))
    .digest('base64url')
}
