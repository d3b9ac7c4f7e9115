import { programDriver } from '@instar/program'

/** The drivers that the command gives to its peers. A peer loads the code of a driver only if it needs that driver. */
export const drivers = [programDriver()]
