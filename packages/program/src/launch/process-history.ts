import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { maybeParseJson, type ProcessPlan } from '@instar/formats'
import { symlinkSafeFs } from '@instar/disk'
import * as z from 'zod'
import type { ProcessObservation } from '../supervisor/process-specs.js'

const processSchema = z.object({
  name: z.string(),
  digest: z.string(),
  listens: z.boolean(),
  endpoints: z.record(z.string(), z.boolean()).optional()
})
/** The history file has one entry for each version, with the most recently observed version first. */
const fileSchema = z.array(z.object({ version: z.int(), processes: z.array(processSchema) }))
const versionsMax = 4

/**
 * Records which ports the processes of recent versions have opened, so that later starts can wait for them. If the file is missing, all
 * processes count as new.
 */
export class ProcessHistory {
  readonly #path: string
  #versions: z.infer<typeof fileSchema>

  constructor(path: string) {
    this.#path = path
    this.#versions = fileSchema.safeParse(maybeParseJson(symlinkSafeFs.text(path) ?? '')).data ?? []
  }

  /** Returns what the peer observed of the process with the same name in the given version. */
  find(version: number | undefined, process: ProcessPlan): ProcessObservation | undefined {
    const { processes = [] } = this.#versions.find(each => each.version === version) ?? {}
    const found = processes.find(each => each.name === process.name)
    return found && { ...found, isSame: found.digest === hashProcessDefinition(process) }
  }

  /** Stores the observations of all processes of a version. Once a process has listened on a port, it stays recorded as listening. */
  store(version: number, all: ReadonlyMap<ProcessPlan, Omit<ProcessObservation, 'isSame'>>): void {
    const processes = Array.from(all, ([process, { listens, endpoints }]) => {
      const earlier = this.find(version, process)
      return {
        name: process.name,
        digest: hashProcessDefinition(process),
        listens: listens || earlier?.listens === true,
        endpoints: endpoints ?? earlier?.endpoints
      }
    })
    const others = this.#versions.filter(each => each.version !== version)
    this.#versions = [{ version, processes }, ...others].slice(0, versionsMax)
    try {
      const text = JSON.stringify(this.#versions)
      if (text !== symlinkSafeFs.text(this.#path)) writeFileSync(this.#path, text, { mode: 0o600 })
    } catch {
      // A failed write is ignored, because a program must be able to start on a full disk.
    }
  }
}

function hashProcessDefinition({ bundle, run, env, image }: ProcessPlan): string {
  return createHash('sha256')
    .update(JSON.stringify([bundle, run, env, image]))
    .digest('base64url')
}
