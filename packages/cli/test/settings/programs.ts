import type { Program } from '@instar/formats'
import type { ProgramRelease } from '../../src/settings/releases.js'

/** Creates a program whose main process is `web`. It has only the fields that the code for settings reads. */
export const program = (fields: object = {}) =>
  ({ name: 'web', run: ['serve'], config: [], files: {}, ...fields }) as Program

/** The fields of a process that runs as a container with these settings. */
export const container = (settings: object) => ({ image: { container: settings } })

/** Creates one release for each set of program fields. The releases get the versions 1, 2 and so on. */
export const createProgramReleases = (...all: object[]): ProgramRelease[] =>
  all.map((fields, i) => ({ version: i + 1, program: program(fields) }))
