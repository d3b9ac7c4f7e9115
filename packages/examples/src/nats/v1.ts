import { defineProgram } from '@instar/simulator-runtime'
import { member, natsContract } from './member.ts'

export default defineProgram(natsContract, { ...member, files: '../../../../.cache/nats/2.9' })
