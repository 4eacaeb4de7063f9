[{apiVersion: shop.example/v1, kind: Cart, current: status.open}]
