# A database, its migration and the application start in the order of `depends_on`.
up
await has_lines 3 state/order
see order cat state/order

up
settle
see migrations-after-an-unchanged-deploy grep -c migrate state/order
