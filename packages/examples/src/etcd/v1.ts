import { defineProgram } from '@instar/simulator-runtime'
import { etcdContract, member } from './member.ts'

export default defineProgram(etcdContract, { ...member, files: '../../../../.cache/etcd/3.4' })
