{ query: { prometheus: { new(source, expr): { expr: expr }, withLegendFormat(text): {} } } }
