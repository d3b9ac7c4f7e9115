/** The steps of an upgrade that need resources of the machine. */
export type PreflightStep = 'fetch' | 'introduce' | 'upgrade'

/** The measured resources of this machine. A value that could not be measured is absent and is not checked. */
export interface MachineFacts {
  /** Operating system and processor as Node names them, for example `linux-x64`. */
  readonly platform: string
  /** The release of Node, for example `24.1.0`. */
  readonly node: string
  /** Bytes that this process can still write to the disk of the data directory. */
  readonly freeDiskBytes?: number
  /** Bytes that the stored states use on the disk, including backups and states that are being built. */
  readonly stateBytes?: number
  /** Bytes of memory that another process could use. */
  readonly freeMemoryBytes?: number
}

export interface Machine {
  measuring: number | undefined
  facts: MachineFacts | undefined
  measuredMonoMs: number
}

/** A resource shortage that blocks an upgrade. `times` counts the consecutive measurements that found a shortage. */
export interface Lack {
  readonly words: string
  readonly times: number
  readonly step: PreflightStep
  readonly measuredMonoMs: number
}
