import { useParams } from 'wouter'
import { Dataset } from './dataset'
import { DatasetList } from './list'
import './data.css'

export default function Data() {
  const { name } = useParams<{ name?: string }>()
  return name ? <Dataset key={name} name={name} /> : <DatasetList />
}
